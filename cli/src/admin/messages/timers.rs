//! timerList.

use std::collections::BTreeMap;

use anyhow::Result;
use clap::Args;
use proto::{
    BrokerName, Topic,
    admin::{ListTimersRequest, PendingMessage, ReadPendingRequest, Timer, TimerPlace},
};
use serde::Serialize;

use super::{
    pending::{self, Excerpt},
    query::DEFAULT_LIMIT,
};
use crate::{
    admin::{
        session::Session,
        ui::time::{TimeArg, format_time},
    },
    failure::Failure,
    output::{Report, Rows},
};

type Messages = BTreeMap<(BrokerName, u64), PendingMessage>;

#[derive(Debug, Args)]
pub(crate) struct List {
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    /// Due at this time or later, such as now, +1h, 2026-01-02 or a time that mqadmin printed.
    #[arg(short = 'b', long = "beginTimestamp")]
    begin: Option<TimeArg>,
    /// Due before this time.
    #[arg(short = 'e', long = "endTimestamp")]
    end: Option<TimeArg>,
    /// Maximum number of messages.
    #[arg(short = 'm', long = "maxNum", default_value_t = DEFAULT_LIMIT, value_parser = clap::value_parser!(u32).range(1..))]
    max: u32,
}

#[derive(Serialize)]
struct Listing<'a> {
    waiting: u64,
    messages: Vec<Listed<'a>>,
    truncated: bool,
}

#[derive(Serialize)]
struct Listed<'a> {
    broker: &'a str,
    #[serde(flatten, with = "TimerFields")]
    timer: &'a Timer,
    #[serde(flatten)]
    excerpt: Option<Excerpt>,
}

#[derive(Serialize)]
#[serde(remote = "Timer")]
struct TimerFields {
    due_ms: u64,
    sent_ms: u64,
    #[serde(rename = "queue")]
    queue_id: u32,
    message_id: String,
    message_bytes: u32,
    recall_handle: String,
}

impl List {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let all = ListTimersRequest {
            topic: self.topic.to_string(),
            from_ms: self.begin.map_or(0, |time| time.timestamp().0),
            until_ms: self.end.map_or(0, |time| time.timestamp().0),
            max: self.max,
            ..Default::default()
        };
        let first = session.partial(all.clone()).await?;
        if first.stretches.is_empty() {
            Failure::of(first.error.clone())?;
        }

        let waiting = first.stretches.iter().map(|stretch| stretch.waiting).sum::<u64>();
        let mut found = Vec::new();
        let mut more = false;
        for stretch in first.stretches {
            let broker: BrokerName = stretch.broker_name.parse()?;
            let mut timers = stretch.timers;
            let mut next = stretch.next;
            // The first `max` timers overall are among the first `max` of each broker.
            while let Some(position) = next.filter(|_| timers.len() < self.max as usize) {
                let rest = ListTimersRequest {
                    broker_name: broker.to_string(),
                    from_ms: position.due_ms,
                    from_number: position.number,
                    ..all.clone()
                };
                next = None;
                let page = session.call(rest).await?;
                for stretch in page.stretches {
                    timers.extend(stretch.timers);
                    next = stretch.next;
                }
            }
            more |= next.is_some();
            found.extend(timers.into_iter().map(|timer| (broker.clone(), timer)));
        }
        found.sort_by_key(|(_, timer)| (timer.due_ms, timer.sent_ms));
        more |= found.len() > self.max as usize;
        found.truncate(self.max as usize);
        let messages = self.read(session, &found).await;
        Ok(report(waiting, &found, &messages, more).beside(first.error))
    }

    /// The messages of the timers, by broker and timer number.
    async fn read(&self, session: &Session, timers: &[(BrokerName, Timer)]) -> Messages {
        let mut by_broker = BTreeMap::<_, Vec<_>>::new();
        for (broker, timer) in timers {
            let place = TimerPlace { due_ms: timer.due_ms, number: timer.number };
            by_broker.entry(broker).or_default().push(place);
        }
        let mut messages = Messages::new();
        for (broker, places) in by_broker {
            let mut request = ReadPendingRequest {
                topic: self.topic.to_string(),
                broker_name: broker.to_string(),
                ..Default::default()
            };
            request.timers.clone_from(&places);
            request.max_body_bytes = if timers.len() > 1 { pending::LISTED_BYTES } else { 0 };
            let keys = places.iter().map(|place| (broker.clone(), place.number));
            messages.extend(keys.zip(pending::read(session, request).await));
        }
        messages
    }
}

fn report(waiting: u64, found: &[(BrokerName, Timer)], messages: &Messages, more: bool) -> Report {
    let header =
        ["due", "sent", "broker", "queue", "message id", "bytes", "recall handle", "keys", "body"];
    let mut rows = Rows::new(header);
    let mut list = Vec::new();
    for (broker, timer) in found {
        let message = &messages[&(broker.clone(), timer.number)];
        list.push(Listed { broker: broker.as_str(), timer, excerpt: Excerpt::of(message) });
        let [keys, body] = pending::cells(message);
        rows.push([
            format_time(timer.due_ms),
            format_time(timer.sent_ms),
            broker.to_string(),
            timer.queue_id.to_string(),
            timer.message_id.clone(),
            timer.message_bytes.to_string(),
            timer.recall_handle.clone(),
            keys,
            body,
        ]);
    }

    let listing = Listing { waiting, messages: list, truncated: more };
    let report =
        Report::new(listing).line(format!("{waiting} delayed messages pending")).rows(rows);
    if more { report.line("there are more; see -m") } else { report }
}
