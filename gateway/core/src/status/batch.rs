//! The outcome of a batch that several broker groups store in parts.

use std::collections::BTreeMap;

use proto::v2::{self, Code, SendMessageResponse};

use super::ok;

/// For a batch whose keys belong to several broker groups, of which one has failed.
pub fn partly_stored(cause: &str) -> v2::Status {
    let message = format!(
        "only a part of the batch is stored; send all of it again, which repeats no key. The other part: {cause}"
    );
    v2::Status { code: Code::InternalServerError.into(), message }
}

fn code(response: &SendMessageResponse) -> Code {
    response.status.as_ref().map_or(Code::Unspecified, v2::Status::code)
}

pub(crate) fn failure(status: v2::Status) -> SendMessageResponse {
    SendMessageResponse { status: Some(status), entries: Vec::new() }
}

/// The response to a batch, from those to its parts with the positions of their messages.
pub(crate) fn join(parts: Vec<(Vec<usize>, SendMessageResponse)>) -> SendMessageResponse {
    let mut entries = BTreeMap::new();
    let mut errors = Vec::new();
    for (positions, response) in parts {
        if code(&response) == Code::Ok {
            entries.extend(positions.into_iter().zip(response.entries));
        } else {
            errors.push(response.status.unwrap_or_default());
        }
    }
    let is_unknown =
        |error: &v2::Status| matches!(error.code(), Code::InternalServerError | Code::ProxyTimeout);
    match errors.into_iter().max_by_key(is_unknown) {
        None => {
            SendMessageResponse { status: Some(ok()), entries: entries.into_values().collect() }
        }
        Some(error) if entries.is_empty() => failure(error),
        Some(error) => failure(partly_stored(&error.message)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stored(ids: &[&str]) -> SendMessageResponse {
        let entry =
            |id: &&str| v2::SendResultEntry { message_id: (*id).into(), ..Default::default() };
        SendMessageResponse { status: Some(ok()), entries: ids.iter().map(entry).collect() }
    }

    fn failed(code: Code) -> SendMessageResponse {
        failure(v2::Status { code: code.into(), message: "why".into() })
    }

    #[test]
    fn parts_are_joined_in_the_order_of_the_batch() {
        let joined = join(vec![(vec![0, 2], stored(&["a", "c"])), (vec![1], stored(&["b"]))]);
        assert_eq!(joined, stored(&["a", "b", "c"]));
    }

    #[test]
    fn a_batch_is_reported_as_not_stored_only_if_no_part_may_be() {
        let outcome = |one, other| code(&join(vec![(vec![0], one), (vec![1], other)]));
        let refused = || failed(Code::HaNotAvailable);
        assert_eq!(outcome(refused(), refused()), Code::HaNotAvailable);
        assert_eq!(outcome(stored(&["a"]), refused()), Code::InternalServerError);
        assert_eq!(outcome(failed(Code::ProxyTimeout), refused()), Code::ProxyTimeout);
    }
}
