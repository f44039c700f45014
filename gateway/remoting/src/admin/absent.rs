//! Requests for parts of RocketMQ that do not exist here.

use gateway_core::status::remoting::Rejection;
use proto::{acl::Actions, users::Permission};

use crate::call::{Call, Outcome, success};

/// The clean-ups that a RocketMQ broker runs on request run continuously here.
pub(crate) fn clean_up(call: &mut Call) -> Outcome {
    call.authorize("CleanUp", [Permission::cluster(Actions::UPDATE)])?;
    Ok(success())
}

/// The response to a request without a handler, with the reason if there is one.
pub(crate) fn refuse(code: i32) -> Rejection {
    let why = match code {
        50..=54 => "plain ACLs are replaced by users and ACLs; use createUser and createAcl",
        311..=313 => "there is no unit mode",
        321 => "there are no consume queue files; use queryMsgByOffset",
        323 => "use resolveTransaction of RaftMQ's mqadmin",
        353 => "use an ACL to keep a group from a topic",
        354 | 355 => "the store has one format, and needs no conversion",
        5001 => "there is one timer engine",
        902 | 903 => "there are no broker containers",
        904..=908 | 1001..=1018 => {
            "Raft replaces controllers and HA; use raftStatus of RaftMQ's mqadmin"
        }
        2001..=2004 => "there is no flow control or read-ahead setting for cold data",
        200_056 => "pop records are replicated state; use popInflight of RaftMQ's mqadmin",
        _ => return Rejection::unsupported(code),
    };
    let mut rejection = Rejection::unsupported(code);
    rejection.remark = format!("{}: {why}", rejection.remark);
    rejection
}
