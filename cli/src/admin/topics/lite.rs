//! listLiteTopics, and the lite and priority attributes of topics and consumer groups.

use std::collections::BTreeMap;

use anyhow::Result;
use clap::Args;
use proto::{
    ConsumerGroup, Topic,
    admin::{LimitedKind, ListAttributesRequest, ListLiteTopicsRequest},
    lite::AttributeMap,
};
use serde::Serialize;

use crate::{
    admin::{session::Session, ui::time::format_time},
    failure::Failure,
    output::{Report, Rows},
};

#[derive(Debug, Args)]
pub(crate) struct List {
    /// The parent topic.
    #[arg(short = 'p', long = "parentTopic", visible_short_alias = 't', alias = "topic")]
    topic: Topic,
    /// Only lite topics whose names begin with this.
    #[arg(short = 'l', long = "liteTopic")]
    prefix: Option<String>,
    /// Also show this consumer group's lag and subscribers.
    #[arg(short = 'g', long = "group", alias = "groupName")]
    group: Option<ConsumerGroup>,
    /// Continue after this name.
    #[arg(long = "after")]
    after: Option<String>,
    /// The most lite topics to list.
    #[arg(short = 'm', long = "maxNum", default_value_t = 100)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1000))]
    max: u32,
}

#[derive(Serialize)]
struct Page<'a> {
    total: u64,
    lite_topics: Vec<LiteTopic<'a>>,
    truncated: bool,
}

#[derive(Serialize)]
struct LiteTopic<'a> {
    name: &'a str,
    broker: &'a str,
    queue: u32,
    min_offset: u64,
    max_offset: u64,
    last_stored_ms: u64,
    committed_offset: Option<u64>,
    lag: Option<u64>,
    subscribers: &'a [String],
}

impl List {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let request = ListLiteTopicsRequest {
            topic: self.topic.to_string(),
            group: self.group.as_ref().map(ToString::to_string).unwrap_or_default(),
            prefix: self.prefix.unwrap_or_default(),
            after: self.after.unwrap_or_default(),
            max: self.max,
        };
        let page = session.call(request).await?;

        let mut rows = Rows::new([
            "lite topic",
            "broker",
            "queue",
            "min offset",
            "max offset",
            "last send (UTC)",
            "lag",
            "subscribers",
        ]);
        let mut lite_topics = Vec::new();
        for info in &page.lite_topics {
            let of_group = |value: u64| self.group.as_ref().map(|_| value);
            rows.push([
                info.name.clone(),
                info.broker_name.clone(),
                info.queue_id.to_string(),
                info.min_offset.to_string(),
                info.max_offset.to_string(),
                format_time(info.last_stored_ms),
                of_group(info.lag).map_or_else(|| "-".to_owned(), |lag| lag.to_string()),
                info.subscribers.join(", "),
            ]);
            lite_topics.push(LiteTopic {
                name: &info.name,
                broker: &info.broker_name,
                queue: info.queue_id,
                min_offset: info.min_offset,
                max_offset: info.max_offset,
                last_stored_ms: info.last_stored_ms,
                committed_offset: of_group(info.committed_offset),
                lag: of_group(info.lag),
                subscribers: &info.subscribers,
            });
        }

        let json = Page { total: page.total, lite_topics, truncated: page.truncated };
        let report =
            Report::new(json).rows(rows).line(format!("total lite topics: {}", page.total));
        Ok(match page.lite_topics.last().filter(|_| page.truncated) {
            Some(last) => {
                report.line(format!("there are more; continue with --after {:?}", last.name))
            }
            None => report,
        })
    }
}

/// The attributes of a topic or consumer group that differ from their defaults.
pub(crate) async fn attributes(
    session: &Session,
    kind: LimitedKind,
    name: &str,
) -> Result<AttributeMap, Failure> {
    let request = ListAttributesRequest { kind: kind.into(), name: name.to_owned() };
    let list = session.call(request).await?;
    Ok(list.attributes.into_iter().next().unwrap_or_default().values)
}

/// Like [`attributes`], sorted for display. Empty if they cannot be read.
pub(crate) async fn shown(
    session: &Session,
    kind: LimitedKind,
    name: &str,
) -> BTreeMap<String, String> {
    attributes(session, kind, name).await.unwrap_or_default().into_iter().collect()
}
