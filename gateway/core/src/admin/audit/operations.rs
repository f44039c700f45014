//! Logs an operation under its own name and with its own fields, although all share one RPC.

use std::any::Any;

use proto::admin::{ApplyOperationRequest, ApplyOperationResponse, Operation};
use serde_json::Value;

use crate::admin::operations::kinds::{Declaration, totals};

/// `None` for the request of another RPC.
pub(super) fn of_request(request: &dyn Any) -> Option<Operation> {
    request.downcast_ref::<ApplyOperationRequest>()?.operation.clone()
}

/// The values of `operation` and `request`. `asked` is the whole request.
pub(super) fn as_own_rpc(operation: &Operation, mut asked: Value) -> (&'static str, Value) {
    let kind = asked["operation"].take();

    match kind.as_object().and_then(|fields| fields.values().next()) {
        Some(fields) if fields.is_object() => {
            (Declaration::of(Some(operation)).action, fields.clone())
        }
        // A deletion is logged alike, whether it comes as an operation or as a `Change`.
        _ => ("Change", kind),
    }
}

/// Adds the sums over all broker groups to the response.
pub(super) fn add_totals(operation: Option<&Operation>, response: &dyn Any, json: &mut Value) {
    if let Some(response) = response.downcast_ref::<ApplyOperationResponse>()
        && let Value::Object(totals) = totals(operation, &response.outcomes)
    {
        totals.into_iter().for_each(|(key, value)| json[key] = value);
    }
}
