//! The ways in which one write of a pass can go wrong.

/// A fault at one write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The process dies right before it.
    DieBefore,
    /// The process dies right after it.
    DieAfter,
    /// It is stored, and its answer is an error.
    LoseAnswer,
    /// Its answer is an error, and it is not stored.
    Fail,
    /// It is sent twice, and only the second answer arrives.
    Repeat,
    /// It is refused for good.
    Refuse,
    /// Another process does a whole pass right before it, as if no Lease kept it out.
    Rival,
    /// A minute and a half go by right before it.
    Stall,
}

pub const FAULTS: [Fault; 8] =
    [Fault::DieBefore, Fault::DieAfter, Fault::LoseAnswer, Fault::Fail, Fault::Repeat, Fault::Refuse, Fault::Rival, Fault::Stall];
