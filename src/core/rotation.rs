//! One step for each NodePool and pass, as data. [`assess`] looks at the pool, and [`gates`] say whether a node may
//! start. [`placeholder`] or `karpenter` replaces the node.
//!
//! No anchor refers to leftovers of passes that died: [`sweep`] removes them before anything else.
//!
//! A step is carried out in this order: writes that stand alone ([`step::Step`]'s `aside`); the effects, each told when
//! it has landed; the conditions. If an effect is refused, those before it are undone and the rest is left out.

pub mod announce;
pub mod assess;
pub mod decide;
mod drain;
mod drift;
pub mod gates;
mod held;
mod karpenter;
mod losses;
pub mod notice;
pub mod placeholder;
mod restart;
pub mod scene;
mod startup;
pub mod step;
pub mod sweep;
mod turns;
mod unreadable;
mod volumes;
mod windows;

#[cfg(test)]
pub(crate) mod tests;
