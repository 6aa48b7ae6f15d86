//! Types for the data that noderotation reads and writes: the fields it uses of Kubernetes and Karpenter objects, its
//! own annotations and labels, times and quantities.

pub mod anchors;
pub mod budget;
pub mod cron;
pub mod deployment;
pub mod encoded;
pub mod events;
pub mod failed_attempt;
pub mod history;
pub mod json;
pub mod karpenter;
pub mod keys;
pub mod labels;
pub mod last_failure;
pub mod marks;
pub mod meta;
pub mod pod;
pub mod quantity;
pub mod query;
pub mod quota;
pub mod rejections;
pub mod safe_text;
pub mod scale;
pub mod shared;
pub mod state;
pub mod time;
pub mod totals;
pub mod volume;
pub mod zone;
