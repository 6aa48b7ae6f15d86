//! The errors of this crate. Only people read them, so they are texts that name the step that failed.

use std::fmt;

/// `Debug` prints the plain text, so that `unwrap` in a test is readable.
pub struct Error(pub String);

impl Error {
    /// True if another process took a port before we could use it. A new start with other ports can help.
    pub(crate) fn is_port_taken(&self) -> bool {
        self.0.contains("address already in use")
    }
}

impl<E: std::error::Error> From<E> for Error {
    fn from(error: E) -> Error {
        let causes = std::iter::successors(error.source(), |cause| cause.source());
        Error(causes.fold(error.to_string(), |text, cause| format!("{text}: {cause}")))
    }
}

impl fmt::Debug for Error {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

/// Adds the name of the step that failed.
pub trait Attempt<T> {
    fn attempt(self, what: impl fmt::Display) -> Result<T, Error>;
}

impl<T, E: Into<Error>> Attempt<T> for Result<T, E> {
    fn attempt(self, what: impl fmt::Display) -> Result<T, Error> {
        self.map_err(|error| Error(format!("cannot {what}: {:?}", error.into())))
    }
}
