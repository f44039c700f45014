//! Runs the RPCs of the admin service, and records those that change something.

use std::time::Instant;

use futures::future::join_all;
use proto::{admin::Error, hop};
use serde_json::{Value, json};
use tonic::{Request, Status};

use super::{
    changes::{Change, Subject},
    json::{REDACTED, to_json},
    operations,
    record::{Origin, Record},
    values,
};
use crate::{
    Caller,
    admin::{AdminFanout, declaration::Rpc},
    auth::{Access, Declared},
    delegate::RpcFuture,
    listener::ConnectionInfo,
};

/// Runs `call`, and records it if a client asks for a change. The old and new values are read
/// through `fanout`.
pub(in crate::admin) fn audited<'a, R: Rpc>(
    fanout: &'a AdminFanout,
    request: Request<R::Request>,
    call: impl FnOnce(Request<R::Request>) -> RpcFuture<'a, R::Response> + Send + 'a,
) -> RpcFuture<'a, R::Response> {
    let Some(audit) = R::AUDIT else { return call(request) };
    if !is_from_client(&request) {
        return call(request);
    }
    let (metadata, extensions, message) = request.into_parts();
    let mut head = Request::from_parts(metadata, extensions, ());
    Box::pin(async move {
        let changes = (audit.changes)(&message);
        let asked = to_json(R::REQUEST_TYPE, &message);
        let operation = operations::of_request(&message);
        let (rpc, asked) = match &operation {
            Some(operation) => operations::as_own_rpc(operation, asked),
            None => (R::Request::OPERATION, asked),
        };
        let running = begin_all(fanout, &mut head, rpc, changes, asked).await;

        let result = call(head.map(|()| message)).await;
        let response = result.as_ref().map(|response| {
            let mut json = to_json(R::RESPONSE_TYPE, response.get_ref());
            operations::add_totals(operation.as_ref(), response.get_ref(), &mut json);
            AuditedResponse { error: (audit.error)(response.get_ref()), json }
        });
        end_all(fanout, running, response).await;
        result
    })
}

#[derive(Clone)]
struct AuditedResponse<'a> {
    error: Option<&'a Error>,
    json: Value,
}

/// A change between its two reads.
struct Running {
    caller: Caller,
    change: Change,
    record: Record,
}

async fn begin_all(
    fanout: &AdminFanout,
    head: &mut Request<()>,
    operation: &'static str,
    changes: Vec<Change>,
    request: Value,
) -> Vec<Running> {
    let caller = Caller::of(head);
    let begins =
        changes.into_iter().map(|change| begin(fanout, head, operation, change, request.clone()));
    let running = join_all(begins.collect::<Vec<_>>()).await;
    // The reads count against the caller's timeout.
    head.set_timeout(caller.remaining(Instant::now()));
    running
}

async fn end_all(
    fanout: &AdminFanout,
    all: Vec<Running>,
    response: Result<AuditedResponse<'_>, &Status>,
) {
    let ends = all.into_iter().map(|running| end(fanout, running, response.clone()));
    // The records are logged as they are dropped, and so in their order.
    drop(join_all(ends.collect::<Vec<_>>()).await);
}

async fn begin(
    fanout: &AdminFanout,
    head: &Request<()>,
    operation: &'static str,
    change: Change,
    mut request: Value,
) -> Running {
    let caller = Caller::of(head);
    let old = match change.subject {
        Subject::Offsets | Subject::Task => None,
        _ => Some(values::read(fanout, &caller, &change).await),
    };
    // No live setting is a secret, but the value of any other key may be one.
    let by_group = old.as_ref().and_then(Value::as_object);
    if let Some(value) = request.pointer_mut("/put_live_setting/value")
        && !by_group.is_some_and(|values| values.values().any(Value::is_object))
    {
        *value = REDACTED.into();
    }
    let resource = format!("{}:{}", change.kind, change.name);
    let mut record = Record::of(head, operation, change.action, resource);
    record.request = Some(request);
    record.old = old;
    Running { caller, change, record }
}

async fn end(
    fanout: &AdminFanout,
    running: Running,
    response: Result<AuditedResponse<'_>, &Status>,
) -> Record {
    let Running { caller, change, mut record } = running;
    let AuditedResponse { error, json: response } = match response {
        Ok(response) => response,
        Err(status) => {
            record.end_with_status(status);
            return record;
        }
    };
    record.end(error);
    match change.subject {
        Subject::Task => record.result = Some(response),
        Subject::Offsets => {
            record.old = Some(offsets(&response, "from_offset"));
            record.new = Some(offsets(&response, "to_offset"));
        }
        // The leader learns of it only with the node's next report.
        Subject::Drain { on, .. } if error.is_none() => {
            record.new = Some(json!({ change.name: { "drained": on } }));
        }
        // Also after an error, since some broker groups may have applied the change.
        _ => record.new = Some(values::read(fanout, &caller, &change).await),
    }
    record
}

/// One field of the queues of a reset, by broker group and queue id.
fn offsets(response: &Value, field: &str) -> Value {
    let mut offsets = json!({});
    let outcomes = response["outcomes"].as_array().into_iter().flatten();
    for queue in outcomes.filter_map(|outcome| outcome["queues"].as_array()).flatten() {
        let broker = queue["broker_name"].as_str().unwrap_or_default();
        offsets[broker][queue["queue_id"].to_string()] = queue[field].clone();
    }
    offsets
}

/// False for this node's own calls, and for those that another node has received and audits. While
/// `auth.mode` is off, only the header identifies a node.
fn is_from_client<T>(request: &Request<T>) -> bool {
    let extensions = request.extensions();
    let may_be_node = extensions.get::<Access>().is_none()
        || extensions.get::<ConnectionInfo>().is_some_and(|info| info.node);
    let is_forwarded = may_be_node && request.metadata().contains_key(hop::HOP);
    Origin::of(request).is_some() && !is_forwarded
}
