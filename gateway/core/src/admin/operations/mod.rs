//! Plans and applies operations in their broker groups, and keeps the outcome of each apart.

pub(super) mod kinds;

use std::{collections::HashMap, time::Duration};

use proto::{
    BrokerName, ConsumerGroup,
    admin::{
        ApplyOperationRequest, ApplyOperationResponse, Error, Operation, OperationCursor, Outcome,
        PlanOperationRequest, PlanOperationResponse, operation::Kind,
    },
    clock, remoting,
};

use self::kinds::{Declaration, Hosts};
use super::{
    AdminFanout, calls,
    fanout::{chosen, rejected},
};
use crate::{Caller, status::Refusal};

/// How far the clock of an operator's machine may be ahead.
const CLOCK_SKEW: Duration = Duration::from_secs(60);

impl AdminFanout {
    pub(super) async fn plan(
        &self,
        caller: &Caller,
        request: PlanOperationRequest,
    ) -> Result<PlanOperationResponse, Error> {
        let hosts = self.hosts(caller, request.operation.as_ref(), &request.resume).await?;
        let needs_all = Declaration::of(request.operation.as_ref()).needs_all_hosts;

        let responses = self.call_each::<calls::PlanOperation>(caller, hosts, request).await;
        let outcomes =
            outcomes(responses, |response| (response.error, response.outcomes), Error::of_read);
        match merged_error(&outcomes, Vec::new()) {
            Some(error) if needs_all => Err(error.before_any_change()),
            error => Ok(PlanOperationResponse { error, outcomes }),
        }
    }

    pub(super) async fn apply(
        &self,
        caller: &Caller,
        request: ApplyOperationRequest,
    ) -> Result<ApplyOperationResponse, Error> {
        let declared = Declaration::of(request.operation.as_ref());
        let mut hosts = self.hosts(caller, request.operation.as_ref(), &request.resume).await?;
        if declared.needs_all_hosts {
            let operation = request.operation.clone();
            self.plan(caller, PlanOperationRequest { operation, ..Default::default() }).await?;
        }

        let later = if declared.takes_turns { hosts.split_off(hosts.len().min(1)) } else { vec![] };
        let responses = self.call_each::<calls::ApplyOperation>(caller, hosts, request.clone());
        let mut outcomes = outcomes(
            responses.await,
            |response| (response.error, response.outcomes),
            |error| error,
        );

        let has_changed = |outcome: &&Outcome| outcome.error.is_none() && !outcome.is_absent;
        let done_on = outcomes.iter().filter(has_changed).map(|done| done.broker_name.clone());
        let error = merged_error(&outcomes, done_on.collect());

        outcomes.extend(later.into_iter().map(|host| Outcome {
            next: Some(request.resume.get(host.as_str()).cloned().unwrap_or_default()),
            broker_name: host.to_string(),
            ..Default::default()
        }));
        Ok(ApplyOperationResponse { error, outcomes })
    }

    /// The broker groups of the operation by name, or those of them that `resume` has.
    async fn hosts(
        &self,
        caller: &Caller,
        operation: Option<&Operation>,
        resume: &HashMap<String, OperationCursor>,
    ) -> Result<Vec<BrokerName>, Error> {
        match operation.and_then(|operation| operation.kind.as_ref()) {
            None => return Err(rejected("the operation is missing or unknown".to_owned())),
            Some(Kind::PurgeMessages(purge))
                if purge.before_ms > clock::wall_now().plus(CLOCK_SKEW).0 =>
            {
                return Err(rejected("the time of a purge must not be in the future".to_owned()));
            }
            Some(_) => {}
        }

        let declared = Declaration::of(operation);
        let known = self.groups(caller).await?;
        let mut hosts = match declared.hosts {
            // Looking up the hosts would wait for the broker groups that are down.
            _ if !resume.is_empty() => chosen(&known, &Vec::from_iter(resume.keys().cloned()))?,
            Hosts::OfTopic { topic, named } => self.owners(caller, topic, named).await?,
            Hosts::OfRetries { group } => {
                let group = group.parse::<ConsumerGroup>();
                let group = group.map_err(|error| Refusal::from(error).to_admin())?;
                self.current_hosts(caller, &remoting::retry_topic(&group))
                    .await?
                    .unwrap_or_default()
            }
            Hosts::Named(names) => chosen(&known, &names)?,
            Hosts::All => known,
        };
        hosts.sort();
        hosts.dedup();

        if declared.needs_one_host && hosts.len() > 1 {
            return Err(rejected("a queue id needs a broker name".to_owned()));
        }
        Ok(hosts)
    }
}

/// One outcome for each broker group, also for one that has not responded.
fn outcomes<R>(
    responses: Vec<(BrokerName, Result<R, Error>)>,
    parts_of: impl Fn(R) -> (Option<Error>, Vec<Outcome>),
    correct: impl Fn(Error) -> Error,
) -> Vec<Outcome> {
    let outcome = |(name, response): (BrokerName, Result<R, Error>)| {
        let (error, mut outcomes) =
            response.map_or_else(|error| (Some(error), Vec::new()), &parts_of);

        let mut outcome = outcomes.pop().unwrap_or_default();
        outcome.broker_name = name.to_string();
        outcome.error = error.map(&correct);
        outcome
    };
    responses.into_iter().map(outcome).collect()
}

fn merged_error(outcomes: &[Outcome], done_on: Vec<String>) -> Option<Error> {
    let failed = outcomes.iter().filter_map(|one| Some((&*one.broker_name, one.error.as_ref()?)));
    Error::of_brokers(failed, done_on)
}
