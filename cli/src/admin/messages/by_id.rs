//! queryMsgById: a message in any topic, with its timeline.

use std::collections::BTreeSet;

use anyhow::Result;
use clap::Args;
use futures::future::join_all;
use proto::{
    Topic,
    admin::{QueryMessagesRequest, QueryTracesRequest, StoredMessage, query_messages_request::By},
    queues::is_internal,
};
use serde::Serialize;

use super::{
    fields::{id_of, system_properties},
    query::{self, DEFAULT_LIMIT, Details, INCOMPLETE, ReadOptions, TimeRange},
    tier_search::Found,
    timeline::{MAX_CONCURRENT_QUERIES, Timelines, Trace},
    waiting::Waiting,
};
use crate::{
    admin::{session::Session, topics::lookup},
    failure::Failure,
    output::Report,
};

#[derive(Debug, Args)]
pub(crate) struct ById {
    /// Only in this topic [default: all topics].
    #[arg(short = 't', long = "topic", alias = "traceTopic")]
    topic: Option<Topic>,
    /// The message id that the producer received.
    #[arg(short = 'i', long = "msgId", required_unless_present = "key")]
    id: Option<String>,
    /// Instead of an id: one of the keys that the producer gave the message.
    #[arg(short = 'k', long = "msgKey", conflicts_with = "id", requires = "topic")]
    key: Option<String>,
    #[command(flatten)]
    times: TimeRange,
    #[command(flatten)]
    read_options: ReadOptions,
}

/// The stored messages of a search through topics.
#[derive(Default)]
struct Search {
    /// With their topics.
    messages: Vec<(String, StoredMessage)>,
    /// The topics in which the search reached a limit.
    incomplete: Vec<String>,
    /// The topics that were not fully searched, each with its failure.
    failures: Vec<(String, Failure)>,
}

#[derive(Serialize)]
struct Output<'a> {
    #[serde(flatten)]
    details: &'a Details<'a>,
    #[serde(flatten)]
    waiting: &'a Waiting,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unsearched_topics: Vec<&'a String>,
    traces: Vec<Trace<'a>>,
}

impl ById {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let topics = match &self.topic {
            Some(topic) => vec![topic.to_string()],
            None => lookup::names(session).await?,
        };
        let mut search = self.search(session, &topics).await;
        let mut waiting = Waiting::default();
        if search.messages.is_empty() && !self.read_options.applied {
            waiting = Waiting::find(session, &topics, self.request("").by).await;
        }
        let mut timelines = self.timelines(session, topics, &search).await;

        // A message that is not stored may still have a trace: a rolled back one, for example.
        if search.messages.is_empty() {
            let may_have_gaps = timelines.may_have_gaps();
            if !timelines.keep_histories() && waiting.is_empty() {
                return Err(self.not_found(&mut search, may_have_gaps).into());
            }
        }

        let details = Details::read(session, &search.messages).await?;
        let output = Output {
            details: &details,
            waiting: &waiting,
            unsearched_topics: search.failures.iter().map(|(topic, _)| topic).collect(),
            traces: timelines.traces(),
        };
        let mut report = waiting.add_to(details.add_to(Report::new(output))?);

        if search.messages.is_empty() && search.failures.is_empty() && waiting.is_empty() {
            report = report.line(self.absence(&search));
        }
        if self.key.is_some() && !search.messages.is_empty() && !search.incomplete.is_empty() {
            report = report.line("there may be more: narrow the time with -b and -e");
        }
        for (topic, failure) in &search.failures {
            report =
                report.line(format!("topic {topic} was not fully searched: {}", failure.reason()));
        }
        Ok(timelines.add_to(report))
    }

    /// A topic that fails does not keep the others from being searched.
    async fn search(&self, session: &Session, topics: &[String]) -> Search {
        let mut search = Search::default();

        let mut results = Vec::new();
        for chunk in topics.chunks(MAX_CONCURRENT_QUERIES) {
            let queries = chunk.iter().map(|topic| query::search(session, self.request(topic)));
            for (topic, response) in chunk.iter().zip(join_all(queries).await) {
                match Found::of(response) {
                    Ok(found) => results.push((topic, found)),
                    Err(failure) => search.failures.push((topic.clone(), failure)),
                }
            }

            // Each further chunk would wait as long for the broker group that is down.
            let is_down =
                |(_, failure): &(String, Failure)| !matches!(failure, Failure::Rejected(_));
            if search.failures.iter().any(is_down) {
                break;
            }
        }

        // All objects of a topic are searched only while the id is found nowhere else.
        let mut is_found = results.iter().any(|(_, result)| !result.response.messages.is_empty());
        for (topic, mut result) in results {
            if !is_found {
                result.complete(session, &self.request(topic), 1).await;
                is_found = !result.response.messages.is_empty();
            }

            let Found { response, problem } = result;
            if let Some(why) = problem {
                search.failures.push((topic.clone(), Failure::NotDone(why)));
            }
            if response.truncated {
                search.incomplete.push(topic.clone());
            }
            let messages = response.messages.into_iter().map(|stored| (topic.clone(), stored));
            search.messages.extend(messages);
        }
        search
    }

    /// Reads the traces in the topics that have the message, or else in all that were searched.
    async fn timelines(
        &self,
        session: &Session,
        topics: Vec<String>,
        search: &Search,
    ) -> Timelines {
        // Only leaders read traces, and a trace is not searched by time.
        let is_outside_range = search.messages.is_empty() && self.times.is_given();
        let is_search_cut_short =
            search.messages.is_empty() && self.topic.is_none() && !search.failures.is_empty();
        if self.read_options.applied || is_outside_range || is_search_cut_short {
            return Timelines::default();
        }

        let mut topics = BTreeSet::from_iter(topics);
        if !search.messages.is_empty() {
            topics = search.messages.iter().map(|(topic, stored)| origin(topic, stored)).collect();
        }
        topics.retain(|name| name.parse().is_ok_and(|topic| !is_internal(&topic)));

        let selector = QueryTracesRequest {
            message_id: self.id.clone().unwrap_or_default(),
            key: self.key.clone().unwrap_or_default(),
            ..Default::default()
        };
        let mut timelines = Timelines::read(session, topics, &selector).await;

        if self.times.is_given() {
            timelines
                .keep_messages(&search.messages.iter().map(|(_, stored)| id_of(stored)).collect());
        }
        timelines
    }

    fn not_found(&self, search: &mut Search, may_have_gaps: bool) -> Failure {
        if !search.failures.is_empty() {
            let (topic, failure) = search.failures.swap_remove(0);
            return match failure {
                Failure::NotDone(why) => {
                    Failure::NotDone(format!("topic {topic} was not fully searched: {why}"))
                }
                other => other,
            };
        }

        let gaps =
            if may_have_gaps { "; it has no trace, but the traces may have gaps" } else { "" };
        Failure::Rejected(format!("{}{gaps}", self.absence(search)))
    }

    /// Says that the search found no stored message.
    fn absence(&self, search: &Search) -> String {
        if !search.incomplete.is_empty() {
            return format!("{}: {INCOMPLETE}", search.incomplete.join(", "));
        }

        let subject = match &self.topic {
            Some(topic) => format!("topic {topic} has no"),
            None => "no topic has a".to_owned(),
        };
        let selector = match &self.key {
            Some(key) => format!("key {key}"),
            None => format!("id {}", self.id.as_deref().unwrap_or_default()),
        };
        let when = if self.times.is_given() { " in this time range" } else { "" };

        format!("{subject} message with the {selector}{when}")
    }

    fn request(&self, topic: &str) -> QueryMessagesRequest {
        let by_key = self.key.clone().map(By::Key);

        QueryMessagesRequest {
            topic: topic.to_owned(),
            by: self.id.clone().map(By::MessageId).or(by_key),
            max: DEFAULT_LIMIT,
            reading: self.read_options.reading(),
            ..self.times.request()
        }
    }
}

/// The topic in which a message is traced. For a dead letter, that is its original topic.
fn origin(topic: &str, stored: &StoredMessage) -> String {
    let dead_letter =
        system_properties(stored).and_then(|system| system.dead_letter_queue.as_ref());
    let is_dead_letter = topic.parse::<Topic>().is_ok_and(|topic| topic.is_dead_letters());

    match dead_letter {
        Some(letter) if is_dead_letter => letter.topic.clone(),
        _ => topic.to_owned(),
    }
}
