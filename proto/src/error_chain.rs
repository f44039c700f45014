//! Shows an error with its causes.

use std::{error::Error, fmt, iter::successors};

/// Displays an error, followed by those of its causes that it does not quote itself.
///
/// Log fields need it, because `%error` shows only the outermost error, and the JSON format drops
/// the sources of a `&dyn Error`.
#[derive(Debug)]
pub struct ErrorChain<'a>(pub &'a (dyn Error + 'a));

impl fmt::Display for ErrorChain<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = self.0.to_string();
        for cause in successors(self.0.source(), |&cause| cause.source()) {
            let cause = cause.to_string();
            if !text.contains(&cause) {
                text = format!("{text}: {cause}");
            }
        }
        f.write_str(&text)
    }
}

#[cfg(test)]
mod tests {
    use std::io;

    use super::*;

    #[derive(Debug, thiserror::Error)]
    enum Failure {
        #[error("read the key")]
        Silent(#[source] io::Error),
        #[error("set up TLS: {0}")]
        Quoting(#[source] Box<Failure>),
    }

    #[test]
    fn every_cause_is_shown_once() {
        let inner = Failure::Silent(io::Error::other("permission denied"));
        let outer = Failure::Quoting(Box::new(inner));

        assert_eq!(ErrorChain(&outer).to_string(), "set up TLS: read the key: permission denied");
    }
}
