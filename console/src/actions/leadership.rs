//! Transfers the leadership of a broker group.

use std::num::NonZeroU64;

use proto::{BrokerName, admin::TransferLeaderRequest};

use crate::{
    api::Problem,
    http::Params,
    plan::{Plan, Step},
};

pub(super) fn transfer(form: &Params) -> Result<Plan, Problem> {
    let broker_name = form.required::<BrokerName>("broker")?.to_string();
    let node_id = form.required::<NonZeroU64>("node")?.get();
    let title = format!("Transfer the leadership of {broker_name} to node {node_id}");
    let step = Step::Transfer(TransferLeaderRequest { broker_name, node_id });
    Ok(Plan::new(title, "/".to_owned(), step).detail("Effect", "Requests pause briefly."))
}
