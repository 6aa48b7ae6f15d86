//! Defines the numbered next steps of a report.
//!
//! Users paste a step's commands into a shell, so they must contain no text that a tenant controls, except namespace
//! names.

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NextStep {
    pub priority: Priority,
    /// The action, in whole sentences.
    pub text: String,
    pub details: Vec<Detail>,
}

/// Whether a step is required. Reports list the steps in this order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Priority {
    /// The verdict depends on the step, or it removes an exception.
    Required,
    /// Without the step, something gets worse than it is today, or outages are twice as frequent.
    Recommended,
    Optional,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Detail {
    Text(String),
    /// Lines of YAML.
    Manifest(String),
    /// A shell command on one line, which is never wrapped.
    Command(String),
}

impl NextStep {
    /// Returns a next step that the user must take, without details.
    pub(crate) fn required(text: impl Into<String>) -> Self {
        Self { priority: Priority::Required, text: text.into(), details: Vec::new() }
    }

    /// Returns a next step that the user may skip, without details.
    pub(crate) fn optional(text: impl Into<String>) -> Self {
        Self { priority: Priority::Optional, ..Self::required(text) }
    }

    /// Appends text, manifests or commands to the step.
    pub(crate) fn with(mut self, details: impl IntoIterator<Item = Detail>) -> Self {
        self.details.extend(details);
        self
    }

    /// Returns the step's text, prefixed with its priority unless it is required.
    pub(crate) fn heading(&self) -> String {
        match self.priority {
            Priority::Required => self.text.clone(),
            Priority::Recommended => format!("(Recommended) {}", self.text),
            Priority::Optional => format!("(Optional) {}", self.text),
        }
    }
}
