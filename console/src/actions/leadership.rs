//! Transfers the leadership of a broker group.

use std::num::NonZeroU64;

use proto::{BrokerName, admin::TransferLeaderRequest};

use crate::{
    http::Params,
    locale::{text, tr},
    plan::{Plan, Step},
    problem::Problem,
};

pub(super) fn transfer(form: &Params) -> Result<Plan, Problem> {
    let broker_name = form.required::<BrokerName>("broker")?.to_string();
    let node_id = form.required::<NonZeroU64>("node")?.get();
    let title = text("Transfer the leadership of {0} to node {1}", &[&broker_name, &node_id]);
    let step = Step::Transfer(TransferLeaderRequest { broker_name, node_id });
    Ok(Plan::new(title, "/".to_owned(), step).detail("Effect", tr("Requests pause briefly.")))
}
