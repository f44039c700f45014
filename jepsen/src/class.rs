//! Classifies errors as definite (the operation did not happen) or indefinite (it may have).
//!
//! The checkers' treatment of errors depends on this table. It follows the contract in
//! `docs/semantics.md`: a server returns a definite response only if the outcome is definite.

/// What a client saw instead of an answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failed<'a> {
    /// The payload status of an answer.
    Status(i32),
    /// A gRPC error, with the fate that the server's metadata names.
    Grpc { code: i32, fate: Option<&'a str> },
    /// No connection was made, so no byte of the request was sent.
    NeverConnected,
    /// The connection broke, or time ran out, after the request began to be sent.
    Interrupted,
}

/// The `type` of the event that is recorded for it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// It did not happen and never will.
    Fail,
    /// It may have happened, or may yet.
    Info,
}

/// gRPC codes that a server gives before it looks at a request: `INVALID_ARGUMENT`, `OUT_OF_RANGE`,
/// `UNIMPLEMENTED`. `RESOURCE_EXHAUSTED` is none: a client also makes it of a connection that was closed
/// for asking too much, whatever was under way.
const REFUSED_UNSEEN: [i32; 3] = [3, 11, 12];

/// Classifies a failure of a call that may leave something behind.
#[must_use]
pub fn classify(failed: Failed<'_>) -> Class {
    match failed {
        Failed::NeverConnected => Class::Fail,
        Failed::Status(code) => of_status(code),
        Failed::Grpc { fate: Some("not-done" | "rejected"), .. } => Class::Fail,
        Failed::Grpc { fate: None, code } if REFUSED_UNSEEN.contains(&code) => Class::Fail,
        Failed::Grpc { .. } | Failed::Interrupted => Class::Info,
    }
}

fn of_status(code: i32) -> Class {
    match code {
        // Time ran out somewhere; nobody knows where.
        40800 => Class::Info,
        // The request was looked at and refused, by its content or by the state.
        40000..=49999 => Class::Fail,
        // No leader within a bounded wait: nothing was proposed.
        50002 => Class::Fail,
        // Not built, or not for this client: refused before anything else.
        50100 | 50500..=50502 => Class::Fail,
        // Internal errors, timeouts behind the edge, persistence of unknown extent, and every code
        // that this table does not know.
        _ => Class::Info,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_was_refused_before_it_was_proposed_is_definite() {
        for code in [40002, 40013, 40100, 40402, 41301, 42900, 50002, 50100] {
            assert_eq!(classify(Failed::Status(code)), Class::Fail, "{code}");
        }
        assert_eq!(classify(Failed::NeverConnected), Class::Fail);
        let fate = Some("not-done");
        assert_eq!(classify(Failed::Grpc { code: 14, fate }), Class::Fail);
    }

    #[test]
    fn what_may_have_been_proposed_is_not() {
        for code in [0, 30000, 40800, 50000, 50001, 50400, 50401, 50402, 60000, 99999] {
            assert_eq!(classify(Failed::Status(code)), Class::Info, "{code}");
        }
        assert_eq!(classify(Failed::Interrupted), Class::Info);
        for code in [8, 14] {
            assert_eq!(classify(Failed::Grpc { code, fate: None }), Class::Info);
        }
        // A server that says so knows better than a list of codes.
        let fate = Some("unknown");
        assert_eq!(classify(Failed::Grpc { code: 3, fate }), Class::Info);
    }
}
