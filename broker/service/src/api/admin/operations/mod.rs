//! Plans and applies operations in this broker group.
//!
//! An operation is one function, which checks and counts alike for its plan and for its application.
//! It adds to its [`Outcome`] as it goes, so that a failure half way still says what was done.

mod deletion;
mod offsets;
mod pace;
mod redrive;
mod resend;

use std::collections::HashMap;
use std::time::Instant;

use proto::admin::operation::Kind;
use proto::admin::{Operation, OperationCursor, Outcome};
use tonic::Status;

use super::local::{deadline, to_wire, to_wire_error};
use crate::operations::Broker;
use crate::replica::Error;

/// One call of an operation.
struct Run<'a> {
    broker: &'a Broker,
    /// It only checks and counts.
    is_plan: bool,
    cursor: OperationCursor,
    deadline: Instant,
    outcome: Outcome,
}

/// Returns `Err` if nothing was done, and another node may be able to serve the call.
pub(super) async fn run(
    broker: &Broker,
    operation: Option<Operation>,
    mut resume: HashMap<String, OperationCursor>,
    is_plan: bool,
) -> Result<Outcome, Status> {
    let mut run = Run {
        broker,
        is_plan,
        cursor: resume.remove(broker.name().as_str()).unwrap_or_default(),
        deadline: deadline(),
        outcome: Outcome { broker_name: broker.name().to_string(), ..Default::default() },
    };
    let result = Box::pin(run.perform(operation.and_then(|operation| operation.kind))).await;

    let mut outcome = run.outcome;
    if let Err(error) = result {
        let has_begun = !is_plan && !outcome.effects.is_empty();
        outcome.error = Some(if has_begun { to_wire(&error) } else { to_wire_error(&error)? });
        outcome.next = None;
    }
    Ok(outcome)
}

impl Run<'_> {
    async fn perform(&mut self, operation: Option<Kind>) -> Result<(), Error> {
        match operation.ok_or(Error::Unsupported("this operation"))? {
            Kind::DeleteTopic(topic) => self.delete_topic(topic.parse()?).await,
            Kind::DeleteGroup(group) => self.delete_group(group.parse()?).await,
            Kind::PurgeMessages(purge) => self.purge(&purge).await,
            Kind::ResetOffsets(reset) => self.reset(&reset).await,
            Kind::SkipRetries(skip) => self.skip_retries(&skip).await,
            Kind::ForgetTopic(names) => self.forget_topic(&names).await,
            Kind::RedriveDeadLetters(redrive) => self.redrive(redrive).await,
            Kind::ResendDeadLetters(resend) => self.resend_dead_letters(resend).await,
            Kind::ResendMessage(resend) => self.resend(resend).await,
            Kind::ReleaseHandover(names) => self.release_handover(&names).await,
            Kind::ReleaseRollout(names) => self.release_rollout(&names).await,
        }
    }
}
