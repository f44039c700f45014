//! The dead-letter queues, and the export of their messages.

use std::collections::BTreeMap;

use axum::{
    http::{StatusCode, header},
    response::{IntoResponse, Response},
};
use base64::{Engine, engine::general_purpose::STANDARD};
use minijinja::context;
use proto::{ConsumerGroup, Timestamp, admin::BrowsedMessage};
use serde_json::json;
use tokio::sync::Semaphore;

use super::{
    message, search,
    stats::{self, DEAD_LETTER_PREFIX, GroupTotals},
};
use crate::{
    http::{Params, RequestContext},
    locale::{text, tr},
    problem::Problem,
    view::{body, format},
};

/// Dead letters that one request selects.
const SELECTED: usize = 512;
/// Size of an export, which is built in memory so that a failure gives no partial file.
const EXPORT_BYTES: usize = 64 << 20;

static EXPORTS: Semaphore = Semaphore::const_new(2);

pub(crate) async fn list(ctx: RequestContext) -> Response {
    let listed = ctx.api.stats(stats::of_groups()).await;
    let matches = ctx.search();
    let mut groups = stats::by_group(&listed.groups);
    groups.retain(|name, totals| totals.dead_letters > 0 && matches(name));
    let queues = ctx.table("page", groups.into_values().collect(), GroupTotals::to_value);
    ctx.render("dead_letters.html", context! { queues })
}

/// The offsets in each broker group, from the checkboxes named `letter:OFFSET:BROKER`.
pub(crate) fn selection(form: &Params) -> Result<BTreeMap<&str, Vec<u64>>, Problem> {
    let invalid = || Problem::invalid(text("select 1 to {0} dead letters", &[&SELECTED]));
    let names: Vec<&str> = form.names().filter_map(|name| name.strip_prefix("letter:")).collect();
    if !(1..=SELECTED).contains(&names.len()) {
        return Err(invalid());
    }
    let mut selected = BTreeMap::<_, Vec<u64>>::new();
    for name in names {
        let (offset, broker) = name.split_once(':').ok_or_else(invalid)?;
        selected.entry(broker).or_default().push(offset.parse().map_err(|_| invalid())?);
    }
    selected.values_mut().for_each(|offsets| offsets.sort_unstable());
    Ok(selected)
}

pub(crate) async fn export(ctx: RequestContext) -> Response {
    // The request's timeout bounds the wait.
    let _turn = EXPORTS.acquire().await;
    match json_lines(&ctx).await {
        Ok(lines) => {
            let name = ctx.params.text("group").replace(['%', '|'], "_");
            let disposition = format!("attachment; filename={name}-dead-letters.jsonl");
            let kind = "application/x-ndjson".to_owned();
            ([(header::CONTENT_TYPE, kind), (header::CONTENT_DISPOSITION, disposition)], lines)
                .into_response()
        }
        Err(problem) => ctx.fail(problem),
    }
}

/// With the field `all`, the dead letters that match the filters; else the selected ones.
async fn json_lines(ctx: &RequestContext) -> Result<String, Problem> {
    let group: ConsumerGroup = ctx.params.required("group")?;
    let topic = format!("{DEAD_LETTER_PREFIX}{group}");
    let mut lines = String::new();
    let mut add = |letter: BrowsedMessage| {
        lines += &json_line(&group, letter);
        (lines.len() <= EXPORT_BYTES).then_some(()).ok_or_else(|| {
            let limit = format::bytes(EXPORT_BYTES as u64);
            let why = text("an export is limited to {0}; narrow the time range", &[&limit]);
            Problem::new(StatusCode::PAYLOAD_TOO_LARGE, why)
        })
    };
    if ctx.params.has("all") {
        let mut request = search::filters(&ctx.params, &topic)?;
        loop {
            let page = ctx.api.call(search::scan(&ctx.params, request.clone())).await?;
            page.messages.into_iter().try_for_each(&mut add)?;
            request.before = page.next;
            if request.before.is_none() {
                return Ok(lines);
            }
        }
    }
    for (broker, offsets) in selection(&ctx.params)? {
        for offset in offsets {
            let letter = message::browsed_at(&ctx.api, &topic, broker, 0, offset).await?;
            let why = tr("a selected dead letter has expired");
            add(letter.ok_or_else(|| Problem::new(StatusCode::NOT_FOUND, why))?)?;
        }
    }
    Ok(lines)
}

fn json_line(group: &ConsumerGroup, letter: BrowsedMessage) -> String {
    let stored = letter.stored.unwrap_or_default();
    let info = letter.dead_letter.unwrap_or_default();
    let message = stored.message.unwrap_or_default();
    let system = message.system_properties.clone().unwrap_or_default();
    let mut line = json!({
        "group": group.as_str(),
        "topic": info.origin_topic,
        "id": system.message_id,
        "attempts": info.attempts,
        "resent": info.resent,
        "broker": stored.broker_name,
        "offset": stored.offset,
        "born_ms": system.born_timestamp.as_ref().map(|time| Timestamp::from(time).0),
        "stored_ms": stored.stored_ms,
        "tag": system.tag,
        "keys": system.keys,
        "message_group": system.message_group,
        "lite_topic": system.lite_topic,
        "priority": system.priority,
        "properties": message.user_properties,
    });
    let body = body::plain(&message);
    match str::from_utf8(&body) {
        Ok(text) => line["body"] = text.into(),
        Err(_) => line["body_base64"] = STANDARD.encode(&body).into(),
    }
    format!("{line}\n")
}
