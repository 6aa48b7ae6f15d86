//! The preconditions of writes to NodePools and NodeClaims. One list of guards both describes and checks them.

use super::Verdict;
use crate::{
    api::{
        keys,
        meta::{Meta, Stamp},
        state::{State, anchor},
        time::{Time, to_annotation},
    },
    stored::anchors::Anchor,
};

/// One precondition of a write.
#[derive(Clone, Copy)]
pub(super) enum Guard<'a> {
    /// The NodePool has no rotation in flight.
    Unanchored,
    /// The NodePool has no rotation in flight other than those of these NodeClaims.
    OnlyBeside(&'a [String]),
    /// The NodePool records a rotation of this NodeClaim.
    AnchoredOn(&'a str),
    /// The NodePool is neither being deleted nor frozen at this time.
    Open(Time),
    /// `window-settled-at` still has this value.
    Settled(Option<&'a str>),
    /// The NodeClaim's rotation is in one of these states.
    In(&'a [State]),
    Deleting,
    /// The object is not being deleted.
    NotDeleting,
    /// The NodeClaim is not `expired`, and its drain hasn't begun.
    Reversible,
    Uid(&'a str),
    /// This annotation still has this value.
    Unchanged(&'a str, Option<&'a str>),
}

impl Guard<'_> {
    /// Describes the precondition for users.
    fn describe(&self) -> String {
        match self {
            Self::Unanchored | Self::OnlyBeside([]) => "no rotation is in flight".into(),
            Self::OnlyBeside(_) => "no other rotation has started".into(),
            Self::AnchoredOn(claim) => format!("the rotation of {claim} is in flight"),
            Self::Open(_) => "the NodePool is not being deleted or frozen".into(),
            Self::Settled(_) => "no other pass has counted the windows".into(),
            Self::In(states) => format!("its state is {}", states.iter().map(|state| state.name()).collect::<Vec<_>>().join(" or ")),
            Self::Deleting => "it is being deleted".into(),
            Self::NotDeleting => "it is not being deleted".into(),
            Self::Reversible => "it is neither draining nor expired".into(),
            Self::Uid(_) => "it is the same object".into(),
            Self::Unchanged(key, _) => format!("{key} is unchanged"),
        }
    }

    /// Returns why the precondition fails for this object, or `None` if it holds.
    fn violation(self, meta: &Meta) -> Option<String> {
        let is_deleting = meta.is_deleting();
        let found = || {
            let state = State::of(meta);
            let state = if state == State::None { "without a state" } else { state.as_str() };
            format!("the NodeClaim is {state}{}", if is_deleting { " and being deleted" } else { "" })
        };
        match self {
            Self::Unanchored => anchor(meta).map(|anchor| format!("the rotation of {anchor} is already in flight")),
            Self::OnlyBeside(known) => {
                let new = Anchor::all(meta).into_iter().find(|anchor| !known.contains(&anchor.claim))?;
                Some(format!("the rotation of {} is already in flight", new.claim))
            }
            Self::AnchoredOn(claim) => match anchor(meta) {
                Some(anchor) => Anchor::of(meta, claim).is_none().then(|| format!("the rotation in flight is of {anchor}, not {claim}")),
                None => Some(format!("the rotation of {claim} has already ended")),
            },
            Self::Open(_) if is_deleting => Some("the NodePool is being deleted".into()),
            Self::Open(at) => match meta.stamp(keys::FREEZE) {
                Stamp::At(until) => (at < until).then(|| format!("the NodePool is frozen until {}", to_annotation(until))),
                Stamp::Unreadable => Some("the NodePool is frozen".into()),
                Stamp::Absent => None,
            },
            Self::Settled(note) => {
                (meta.annotation(keys::WINDOW_SETTLED_AT) != note).then(|| "another pass has counted the windows".into())
            }
            Self::Unchanged(key, value) => (meta.annotation(key) != value).then(|| format!("{key} has changed")),
            Self::In(states) => (!states.contains(&State::of(meta))).then(found),
            Self::Deleting => (!is_deleting).then(found),
            Self::NotDeleting => is_deleting.then(found),
            // The drain begins with the deletion, not with the state.
            Self::Reversible => matches!((State::of(meta), is_deleting), (State::Expired, _) | (State::Draining, true)).then(found),
            Self::Uid(uid) => (meta.uid != uid).then(|| format!("another NodeClaim now has this name (UID {}, not {uid})", meta.uid)),
        }
    }
}

/// Describes all preconditions in one phrase.
pub(super) fn describe_all(guards: &[Guard<'_>]) -> String {
    if guards.is_empty() {
        return "it exists".into();
    }
    guards.iter().map(Guard::describe).collect::<Vec<_>>().join(", and ")
}

/// Returns `Verdict::NotMine` with the reason of the first precondition that fails, or `None` if all hold.
pub(super) fn check(guards: &[Guard<'_>], meta: &Meta) -> Option<Verdict> {
    guards.iter().find_map(|guard| guard.violation(meta)).map(Verdict::NotMine)
}
