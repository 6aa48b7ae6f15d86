//! One step for each NodePool and pass, as data. [`assess`] looks at the pool, and [`gates`] say whether a node may
//! start. [`placeholder`] or `karpenter` replaces the node; only [`decide`] imports these two ways.
//!
//! A step is carried out in this order: writes that stand alone ([`step::Step`]'s `aside`); the effects, each told when
//! it has landed; the conditions. If an effect is refused, those before it are undone and the rest is left out.

mod assess;
pub mod decide;
mod drain;
mod drift;
mod gates;
mod held;
mod karpenter;
mod losses;
pub mod notice;
pub mod placeholder;
mod restart;
pub mod scene;
mod startup;
pub mod step;
mod turns;
mod unreadable;
mod volumes;
mod windows;

#[cfg(test)]
pub(crate) mod tests;
