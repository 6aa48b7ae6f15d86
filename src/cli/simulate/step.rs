//! One of the numbered next steps of a report.
//!
//! People paste the commands of a step, so it has no text that a tenant can write, apart from names of namespaces.

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    pub priority: Priority,
    /// The action, in whole sentences.
    pub text: String,
    pub details: Vec<Detail>,
}

/// In the order of the report.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Priority {
    /// The verdict depends on it, or it ends an exception.
    Required,
    Optional,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Detail {
    Text(String),
    /// Lines of YAML.
    Manifest(String),
    /// One line for a shell. It is never wrapped.
    Command(String),
}

impl Step {
    pub fn required(text: impl Into<String>) -> Self {
        Self { priority: Priority::Required, text: text.into(), details: Vec::new() }
    }

    pub fn optional(text: impl Into<String>) -> Self {
        Self { priority: Priority::Optional, ..Self::required(text) }
    }

    pub fn with(mut self, details: impl IntoIterator<Item = Detail>) -> Self {
        self.details.extend(details);
        self
    }

    /// The text, with a prefix if the step is optional.
    pub fn heading(&self) -> String {
        match self.priority {
            Priority::Required => self.text.clone(),
            Priority::Optional => format!("(Optional) {}", self.text),
        }
    }
}
