//! A gRPC consumer's response to a `VerifyMessageCommand`, as classic tools expect it.

use std::time::Duration;

use proto::classic::Frame;
use proto::clock::millis;
use proto::v2::{self, Code};
use serde_json::json;

use super::remoting::{Rejection, ResponseStatus};

/// The response to `consumeMessageDirectly`. It is a success only if the listener has run.
pub(crate) fn response(status: &v2::Status, spent: Duration) -> Frame {
    let code = status.code();
    let result = if code == Code::Ok {
        "CR_SUCCESS"
    } else if code == Code::FailedToConsumeMessage {
        "CR_LATER"
    } else {
        let is_unsupported = matches!(code, Code::NotImplemented | Code::Unsupported);
        let reason = if is_unsupported {
            "its client library cannot consume a message directly; use resendMessage of RaftMQ's mqadmin"
        } else {
            code.as_str_name()
        };
        return failure(format!("the gRPC consumer has not consumed the message: {reason}"));
    };

    let body = json!({
        "order": false,
        "autoCommit": true,
        "consumeResult": result,
        "remark": "from gRPC client",
        "spentTimeMills": millis(spent),
    });
    Frame {
        code: ResponseStatus::Success.code(),
        body: body.to_string().into(),
        ..Frame::default()
    }
}

/// The response for a message that the consumer has not, or not certainly, consumed.
pub fn failure(reason: String) -> Frame {
    let Rejection { code, remark } = Rejection::failed(reason);
    Frame { code, remark, ..Frame::default() }
}
