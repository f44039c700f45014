//! Classifies errors as definite (the operation did not happen) or indeterminate (it may have).
//!
//! The checkers' treatment of errors depends on this table. It follows the contract in
//! `docs/semantics.md`: a server returns a definite response only if the outcome is definite.

/// An error as a client observed it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Failed<'a> {
    /// The status code in a response's payload.
    Status(i32),
    /// A gRPC error, with the outcome from the server's metadata.
    Grpc { code: i32, fate: Option<&'a str> },
    /// No connection was made, so no byte of the request was sent.
    NeverConnected,
    /// The connection broke or timed out after sending began.
    Interrupted,
}

/// The `type` of the completion that records an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Class {
    /// The operation did not happen and never will.
    Fail,
    /// Indeterminate: the operation may have happened, or may yet.
    Info,
}

/// gRPC codes that a server returns before it handles a request: `INVALID_ARGUMENT`, `OUT_OF_RANGE`
/// and `UNIMPLEMENTED`. `RESOURCE_EXHAUSTED` is excluded: a client also reports it for the calls in
/// flight on a connection that was closed for excessive load.
const REJECTED_UNHANDLED: [i32; 3] = [3, 11, 12];

/// Classifies the error of a call that may have side effects.
#[must_use]
pub fn classify(failed: Failed<'_>) -> Class {
    match failed {
        Failed::NeverConnected => Class::Fail,
        Failed::Status(code) => of_status(code),
        Failed::Grpc { fate: Some("not-done" | "rejected"), .. } => Class::Fail,
        Failed::Grpc { fate: None, code } if REJECTED_UNHANDLED.contains(&code) => Class::Fail,
        Failed::Grpc { .. } | Failed::Interrupted => Class::Info,
    }
}

fn of_status(code: i32) -> Class {
    match code {
        // A timeout at an unknown stage.
        40800 => Class::Info,
        // Rejected because of the request's content or the broker's state.
        40000..=49999 => Class::Fail,
        // No leader within a bounded wait: nothing was proposed.
        50002 => Class::Fail,
        // Not implemented, or unsupported for this client: rejected before any processing.
        50100 | 50500..=50502 => Class::Fail,
        // Internal errors, timeouts behind the access point, partial persistence, and unknown
        // codes.
        _ => Class::Info,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rejection_before_the_proposal_is_definite() {
        for code in [40002, 40013, 40100, 40402, 41301, 42900, 50002, 50100] {
            assert_eq!(classify(Failed::Status(code)), Class::Fail, "{code}");
        }
        assert_eq!(classify(Failed::NeverConnected), Class::Fail);
        let fate = Some("not-done");
        assert_eq!(classify(Failed::Grpc { code: 14, fate }), Class::Fail);
    }

    #[test]
    fn an_error_after_a_possible_proposal_is_indeterminate() {
        for code in [0, 30000, 40800, 50000, 50001, 50400, 50401, 50402, 60000, 99999] {
            assert_eq!(classify(Failed::Status(code)), Class::Info, "{code}");
        }
        assert_eq!(classify(Failed::Interrupted), Class::Info);
        for code in [8, 14] {
            assert_eq!(classify(Failed::Grpc { code, fate: None }), Class::Info);
        }
        // An outcome in the metadata overrides the code.
        let fate = Some("unknown");
        assert_eq!(classify(Failed::Grpc { code: 3, fate }), Class::Info);
    }
}
