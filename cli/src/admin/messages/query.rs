//! queryMsgByKey, queryMsgByOffset and printMsg, and the forms in which messages are shown.

use anyhow::Result;
use clap::{ArgAction, Args};
use proto::admin::Selection;
use proto::{
    BrokerName, TagFilter, Topic,
    admin::{
        BrowseMessagesRequest, QueryMessagesRequest, QueryMessagesResponse, QueueChoice,
        QueuePlace, ScanMessagesRequest, StoredMessage,
        query_messages_request::{By, Reading},
    },
};
use serde::Serialize;

use super::{
    body,
    fields::{Content, system_properties},
    scan::{Scan, parse_sql},
    selection::Filters,
    tail::{Tail, TailFlags},
    tier_search::Found,
    tracks::{self, Track},
    waiting::Waiting,
};
use crate::{
    admin::{
        session::Session,
        ui::{
            progress,
            time::{TimeArg, format_time, heading},
        },
    },
    failure::{CausedFailure, Failure},
    output::{Report, Rows},
};

/// Default maximum number of listed messages, as in RocketMQ.
pub(crate) const DEFAULT_LIMIT: u32 = 64;

/// Messages that a broker returns for one query.
const BROKER_LIMIT: u32 = 1000;

/// Said of a search that reached a broker's limit before it found anything.
pub(super) const INCOMPLETE: &str =
    "the search is incomplete, with no match so far; narrow the time range with -b and -e";

const RAISE_LIMIT: &str = "narrow the time, or ask for more with -m";

/// The fields shown for one message, in order.
const FIELDS: [&str; 17] = [
    "topic",
    "broker",
    "queue",
    "offset",
    "id",
    "tag",
    "keys",
    "message_group",
    "born",
    "born_host",
    "stored",
    "log_offset",
    "log_bytes",
    "properties",
    "body_bytes",
    "body",
    "body_base64",
];

/// The read consistency of a query.
#[derive(Debug, Args)]
pub(super) struct ReadOptions {
    /// Reads the applied state of the broker at -n, even if it is not the leader; the result may be
    /// stale.
    #[arg(long = "applied")]
    pub(super) applied: bool,
}

impl ReadOptions {
    pub(super) fn reading(&self) -> i32 {
        if self.applied { Reading::Applied.into() } else { Reading::Unspecified.into() }
    }
}

#[derive(Debug, Args)]
pub(crate) struct ByOffset {
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    #[arg(short = 'b', long = "brokerName")]
    broker: BrokerName,
    #[arg(short = 'i', long = "queueId")]
    queue: u32,
    #[arg(short = 'o', long = "offset")]
    offset: u64,
    #[command(flatten)]
    read_options: ReadOptions,
}

impl ByOffset {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let place = QueuePlace { queue_id: self.queue, offset: self.offset };
        let request = QueryMessagesRequest {
            topic: self.topic.to_string(),
            broker_name: self.broker.to_string(),
            by: Some(By::Place(place)),
            reading: self.read_options.reading(),
            ..Default::default()
        };
        let found = query(session, request).await?;
        if found.messages.is_empty() {
            let why = format!("the queue has no message at offset {}", self.offset);
            return Err(Failure::Rejected(why).into());
        }

        let topic = self.topic.to_string();
        let found: Vec<_> = found.messages.into_iter().map(|one| (topic.clone(), one)).collect();
        let details = Details::read(session, &found).await?;
        details.add_to(Report::new(&details))
    }
}

#[derive(Debug, Args)]
pub(crate) struct TimeRange {
    /// Stored at this time or later, such as now, -1h, 2026-01-02 or a time that mqadmin printed.
    #[arg(short = 'b', long = "beginTimestamp")]
    begin: Option<TimeArg>,
    /// Stored before this time.
    #[arg(short = 'e', long = "endTimestamp")]
    end: Option<TimeArg>,
}

impl TimeRange {
    pub(super) fn is_given(&self) -> bool {
        self.begin.or(self.end).is_some()
    }

    pub(crate) fn selection(&self, filters: &Filters) -> Selection {
        let [begin, end] = [self.begin, self.end].map(|time| time.map(|time| time.timestamp().0));
        filters.between(begin, end)
    }

    pub(super) fn request(&self) -> QueryMessagesRequest {
        QueryMessagesRequest {
            from_ms: self.begin.map_or(0, |time| time.timestamp().0),
            until_ms: self.end.map_or(0, |time| time.timestamp().0),
            ..Default::default()
        }
    }
}

/// The time range and limit of a query.
#[derive(Debug, Args)]
struct QueryRange {
    #[command(flatten)]
    times: TimeRange,
    /// Maximum number of messages.
    #[arg(short = 'm', long = "maxNum", default_value_t = DEFAULT_LIMIT)]
    max: u32,
    #[command(flatten)]
    read_options: ReadOptions,
}

impl QueryRange {
    fn request(&self, topic: &Topic, by: By) -> QueryMessagesRequest {
        QueryMessagesRequest {
            topic: topic.to_string(),
            by: Some(by),
            max: self.max,
            reading: self.read_options.reading(),
            ..self.times.request()
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct ByKey {
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    /// One of the keys that the producer gave the message.
    #[arg(short = 'k', long = "msgKey")]
    key: String,
    #[command(flatten)]
    range: QueryRange,
}

impl ByKey {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let request = self.range.request(&self.topic, By::Key(self.key));
        let mut found = match Found::of(search(session, request.clone()).await) {
            // A broker group that is down does not hide the waiting messages of the others.
            Err(Failure::NotDone(why)) => {
                Found { response: QueryMessagesResponse::default(), problem: Some(why) }
            }
            found => found?,
        };
        found.complete(session, &request, request.max.max(1) as usize).await;
        let Found { response, problem } = found;
        let advice = if response.messages.len() < request.max as usize {
            "narrow the time, or read all with exportMessages -k"
        } else {
            RAISE_LIMIT
        };

        let mut waiting = Waiting::default();
        if response.messages.is_empty() && !self.range.read_options.applied {
            waiting = Waiting::find(session, &[request.topic], request.by).await;
        }

        let report = list(&response, &waiting, false, advice);
        match problem {
            Some(why) if response.messages.is_empty() && waiting.is_empty() => {
                Err(Failure::NotDone(why).into())
            }
            Some(why) => Ok(report.line(format!("the topic was not fully searched: {why}"))),
            None => Ok(report),
        }
    }
}

#[derive(Debug, Args)]
pub(crate) struct Print {
    #[arg(short = 't', long = "topic")]
    topic: Topic,
    /// Only this broker.
    #[arg(short = 'a', long = "brokerName")]
    broker: Option<BrokerName>,
    /// Only this queue.
    #[arg(short = 'i', long = "queueId", requires = "broker")]
    queue: Option<u32>,
    #[command(flatten)]
    range: QueryRange,
    /// Only messages with these tags: `a || b`.
    #[arg(short = 's', long = "subExpression", default_value = "*")]
    tags: TagFilter,
    /// Only messages whose properties pass this SQL92 filter: `region = 'eu' AND amount > 100`.
    #[arg(long, value_parser = parse_sql, conflicts_with = "applied")]
    sql: Option<String>,
    /// Show bodies.
    #[arg(
        short = 'd', long = "printBody", action = ArgAction::Set, default_value_t = true,
        num_args = 0..=1, default_missing_value = "true"
    )]
    body: bool,
    #[command(flatten)]
    tail: TailFlags,
}

impl Print {
    pub(crate) async fn run(self, session: &Session, as_json: bool) -> Result<Report> {
        if self.tail.is_given() {
            let QueryRange { times, max, read_options } = &self.range;
            let has_end = times.end.is_some() || *max != DEFAULT_LIMIT || read_options.applied;
            anyhow::ensure!(
                !(self.tail.follows() && has_end),
                "-f cannot be used with -e, -m or --applied"
            );

            let tail = self.to_tail(session, as_json);
            return Box::pin(tail.run(&self.tail)).await;
        }

        let all = By::Any(QueueChoice { queue_id: self.queue });
        let request = QueryMessagesRequest {
            broker_name: self.broker.as_ref().map(BrokerName::to_string).unwrap_or_default(),
            ..self.range.request(&self.topic, all)
        };
        let may_scan = !self.range.read_options.applied;
        let needs_scan = self.sql.is_some() || !self.tags.is_all() || request.max > BROKER_LIMIT;
        let mut found = QueryMessagesResponse { truncated: true, ..Default::default() };
        if !(may_scan && needs_scan) {
            found = self.query(session, &request).await?;
        }
        // A broker also ends a response at its size limit.
        let is_short = |found: &QueryMessagesResponse| {
            found.truncated && found.messages.len() < request.max as usize
        };
        if may_scan && (needs_scan || is_short(&found)) {
            found = self.scan(session, &request).await?;
        }
        let advice = if is_short(&found) { "narrow the time" } else { RAISE_LIMIT };
        Ok(list(&found, &Waiting::default(), self.body, advice).beside(found.error))
    }

    fn to_tail<'a>(&'a self, session: &'a Session, as_json: bool) -> Tail<'a> {
        let times = self.range.times.request();
        let mut filters =
            ScanMessagesRequest { sql: self.sql.clone().unwrap_or_default(), ..Default::default() };

        let query = filters.query.get_or_insert_default();
        query.topic = self.topic.to_string();
        query.from_ms = times.from_ms;
        query.until_ms = times.until_ms;
        query.tags = self.tags.to_string();

        Tail {
            session,
            topic: &self.topic,
            broker: self.broker.as_ref(),
            queue: self.queue,
            filters,
            has_begin: self.range.times.begin.is_some(),
            shows_bodies: self.body,
            as_json,
        }
    }

    /// The matches among the first messages of the first queues.
    async fn query(
        &self,
        session: &Session,
        request: &QueryMessagesRequest,
    ) -> Result<QueryMessagesResponse, Failure> {
        let mut found = search(session, request.clone()).await?;
        found.messages.retain(|stored| {
            self.tags.matches(system_properties(stored).and_then(|system| system.tag.as_deref()))
        });
        Ok(found)
    }

    /// The oldest matches of all queues.
    async fn scan(
        &self,
        session: &Session,
        request: &QueryMessagesRequest,
    ) -> Result<QueryMessagesResponse, Failure> {
        let max = if request.max == 0 { BROKER_LIMIT } else { request.max } as usize;
        let query = BrowseMessagesRequest {
            topic: request.topic.clone(),
            broker_name: request.broker_name.clone(),
            queue_id: self.queue,
            from_ms: request.from_ms,
            until_ms: request.until_ms,
            tags: self.tags.to_string(),
            max: max.saturating_add(1).try_into().unwrap_or(u32::MAX),
            ..Default::default()
        };
        let mut scan = Scan::begin(session, query, self.sql.clone()).await?;
        let counter = progress::counter("messages found");
        let mut found = QueryMessagesResponse::default();
        while !found.truncated
            && let Some(page) = scan.next_page().await?
        {
            found.messages.extend(page.into_iter().filter_map(|message| message.stored));
            found.truncated = found.messages.len() > max;
            counter.set_position(found.messages.len() as u64);
        }
        counter.finish_and_clear();
        found.messages.truncate(max);
        found
            .messages
            .sort_by_key(|stored| (stored.broker_name.clone(), stored.queue_id, stored.offset));
        Ok(found)
    }
}

pub(crate) async fn query(
    session: &Session,
    request: QueryMessagesRequest,
) -> Result<QueryMessagesResponse, Failure> {
    Ok(query_with_cause(session, request).await?)
}

pub(super) async fn query_with_cause(
    session: &Session,
    request: QueryMessagesRequest,
) -> Result<QueryMessagesResponse, CausedFailure> {
    let response = session.partial(request).await?;
    CausedFailure::of(response.error.clone())?;
    Ok(response)
}

/// Like [`query_with_cause`], but with a match it leaves the error of other broker groups in it.
pub(super) async fn search(
    session: &Session,
    request: QueryMessagesRequest,
) -> Result<QueryMessagesResponse, CausedFailure> {
    let response = session.partial(request).await?;
    CausedFailure::of(response.error.clone().filter(|_| response.messages.is_empty()))?;
    Ok(response)
}

/// Every field and the consumption status of each message.
#[derive(Serialize)]
pub(super) struct Details<'a> {
    messages: Vec<Tracked<'a>>,
}

#[derive(Serialize)]
struct Tracked<'a> {
    topic: &'a str,
    #[serde(flatten)]
    message: Message<'a>,
    tracks: Vec<Track>,
}

impl<'a> Details<'a> {
    pub(super) async fn read(
        session: &Session,
        found: &'a [(String, StoredMessage)],
    ) -> Result<Self> {
        let mut messages = Vec::new();
        for (topic, stored) in found {
            let tracks = tracks::read(session, topic, stored).await?;
            messages.push(Tracked { topic, message: Message::of(stored), tracks });
        }
        Ok(Self { messages })
    }

    pub(super) fn add_to(&self, mut report: Report) -> Result<Report> {
        for tracked in &self.messages {
            let fields = serde_json::to_value(tracked)?;
            let mut rows = Rows::new(["property", "value"]);
            for name in FIELDS {
                let value = &fields[name];
                let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
                if name == "log_offset" && tracked.message.log_offset == 0 {
                    rows.push([name.to_owned(), "none: in tiered storage".to_owned()]);
                } else if value.is_string() || !matches!(text.as_str(), "null" | "[]" | "{}") {
                    rows.push([name.to_owned(), text]);
                }
            }

            report = report.rows(rows);
            if !tracked.tracks.is_empty() {
                report = report.rows(tracks::rows(&tracked.tracks));
            }
        }
        Ok(report)
    }
}

#[derive(Serialize)]
struct Listing<'a> {
    messages: Vec<Message<'a>>,
    truncated: bool,
    #[serde(flatten)]
    waiting: &'a Waiting,
}

/// `advice` tells how to see the messages beyond a truncated response.
pub(super) fn list(
    response: &QueryMessagesResponse,
    waiting: &Waiting,
    bodies: bool,
    advice: &str,
) -> Report {
    let messages: Vec<_> = response.messages.iter().map(Message::of).collect();
    let header = ["broker", "queue", "offset", "stored (UTC)", "id", "tag", "keys", "body"];
    let mut rows = Rows::new(header.map(heading));
    for message in &messages {
        rows.push(message.row(bodies));
    }

    let truncated = response.truncated;
    let mut report = Report::new(Listing { messages, truncated, waiting }).rows(rows);
    if truncated && response.messages.is_empty() {
        report = report.line(INCOMPLETE);
    } else if truncated {
        report = report.line(format!("there may be more: {advice}"));
    }
    waiting.add_to(report)
}

#[derive(Serialize)]
pub(super) struct Message<'a> {
    broker: &'a str,
    queue: u32,
    offset: u64,
    stored_ms: u64,
    stored: String,
    log_offset: u64,
    log_bytes: u32,
    id: String,
    message_group: Option<String>,
    born: Option<String>,
    born_host: String,
    body_bytes: usize,
    #[serde(flatten)]
    content: Content,
}

impl<'a> Message<'a> {
    pub(super) fn of(stored: &'a StoredMessage) -> Self {
        let mut message = stored.message.clone().unwrap_or_default();
        body::decompress(&mut message);
        let content = Content::of(&message);
        let system = message.system_properties.unwrap_or_default();

        Self {
            broker: &stored.broker_name,
            queue: stored.queue_id,
            offset: stored.offset,
            stored_ms: stored.stored_ms,
            stored: format_time(stored.stored_ms),
            log_offset: stored.log_offset,
            log_bytes: stored.log_bytes,
            id: system.message_id,
            message_group: system.message_group,
            born: system.born_timestamp.map(|time| time.to_string()),
            born_host: system.born_host,
            body_bytes: message.body.len(),
            content,
        }
    }

    /// The cells of the message in a list.
    pub(super) fn row(&self, bodies: bool) -> [String; 8] {
        [
            self.broker.to_owned(),
            self.queue.to_string(),
            self.offset.to_string(),
            self.stored.clone(),
            self.id.clone(),
            self.content.tag.clone().unwrap_or_default(),
            self.content.keys.join(" "),
            if bodies { self.content.body.clone() } else { format!("{} bytes", self.body_bytes) },
        ]
    }
}
