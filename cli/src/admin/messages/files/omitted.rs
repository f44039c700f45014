//! Refuses an export that would lack the messages that have not entered a queue yet.

use proto::{
    BrokerName, Topic,
    admin::{ListTimersRequest, ListTransactionsRequest},
};

use crate::{
    admin::{
        messages::transaction::{self, LISTED},
        session::Session,
    },
    failure::Failure,
};

/// Fails if the topic has a delayed or half message, on `broker` if that is given.
///
/// It must precede the scan, which misses a message that enters its queue after the scan's start.
pub(super) async fn check(
    session: &Session,
    topic: &Topic,
    broker: Option<&BrokerName>,
) -> Result<(), Failure> {
    let request = ListTimersRequest {
        topic: topic.to_string(),
        broker_name: broker.map(BrokerName::to_string).unwrap_or_default(),
        max: 1,
        ..Default::default()
    };

    let mut delayed = 0;
    let mut half = 0;
    let mut may_be_more = false;
    // Each of the topic's broker groups has a stretch, even one without timers.
    for stretch in session.call(request).await?.stretches {
        delayed += stretch.waiting;

        let request = ListTransactionsRequest {
            topic: topic.to_string(),
            broker_name: stretch.broker_name,
            ..Default::default()
        };
        let open = transaction::list(session, request).await?.len();
        half += open;
        may_be_more |= open >= LISTED;
    }

    let mut omitted = Vec::new();
    if delayed > 0 {
        omitted.push(format!("{delayed} delayed messages that are not due (see timerList)"));
    }
    if half > 0 {
        let at_least = if may_be_more { "at least " } else { "" };
        omitted.push(format!("{at_least}{half} half messages of open transactions (see txList)"));
    }
    if omitted.is_empty() {
        return Ok(());
    }

    Err(Failure::Rejected(format!(
        "an export of {topic} would lack {}. Wait until they are delivered, or export the others \
         with --omitPending",
        omitted.join(" and ")
    )))
}
