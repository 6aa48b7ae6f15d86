//! Types for the data that noderotation reads and writes: the fields it uses of Kubernetes and Karpenter objects, the
//! keys of its own annotations and labels, times and quantities.

pub mod budget;
pub mod cron;
pub mod deployment;
pub mod events;
pub mod json;
pub mod karpenter;
pub mod keys;
pub mod labels;
pub mod meta;
pub mod pod;
pub mod quantity;
pub mod query;
pub(crate) mod quota;
pub mod safe_text;
pub mod scale;
pub mod shared;
pub mod state;
mod string_map;
pub mod time;
pub(crate) mod volume;
pub mod zone;
