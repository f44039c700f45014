//! Resets a consumer group's offsets, with a preview of where each queue would go.

use futures::try_join;
use minijinja::{Value, context};
use proto::{
    ConsumerGroup, Topic,
    admin::{
        DescribeTopicRequest, GroupProgressRequest, QueryMessagesRequest, QueueChoice, QueueInfo,
        ResetOffsetsRequest, SkipRetriesRequest, query_messages_request::By,
        reset_offsets_request::To,
    },
};

use crate::{
    api::{Api, Problem, for_rows},
    http::{RequestContext, link},
    locale::{text, tr},
    plan::{Plan, Step},
    view::format,
};

/// Queues in a preview.
const PREVIEWED: usize = 128;

pub(super) async fn reset(ctx: &RequestContext) -> Result<Plan, Problem> {
    let api = &ctx.api;
    let form = &ctx.params;
    let group = form.required::<ConsumerGroup>("group")?.to_string();
    let topic = form.required::<Topic>("topic")?.to_string();
    let broker = form.text("broker");
    let queue_id = form.optional::<u32>("queue")?;
    let (to, title, target) = match (form.text("to"), form.time("time")?, form.optional("offset")?)
    {
        ("begin", ..) => {
            (To::Begin(true), "Reset {0} in {1} to the oldest retained message", String::new())
        }
        ("end", ..) => (To::End(true), "Reset {0} in {1} to the end", String::new()),
        ("time", Some(ms), _) => {
            (To::TimeMs(ms), "Reset {0} in {1} to {2}", format::time_with_zone(ms))
        }
        ("offset", _, Some(offset)) => {
            (To::Offset(offset), "Reset {0} in {1} to offset {2}", format!("{offset}"))
        }
        ("time", ..) => return Err(Problem::invalid(tr("time: a value is required"))),
        ("offset", ..) => return Err(Problem::invalid(tr("offset: a value is required"))),
        _ => return Err(Problem::invalid(tr("choose where to reset to"))),
    };
    let (mut described, progress) = try_join!(
        api.call(DescribeTopicRequest { topic: topic.clone() }),
        api.call(GroupProgressRequest { group: group.clone(), topic: topic.clone() }),
    )?;
    described.queues.retain(|queue| {
        (broker.is_empty() || broker == queue.broker_name)
            && queue_id.is_none_or(|id| id == queue.queue_id)
    });
    if described.queues.is_empty() {
        return Err(Problem::invalid(text("topic {0} has no such queue", &[&topic])));
    }
    let topic_name = &topic;
    let progress = &progress.queues;
    let rows = for_rows(described.queues.iter().take(PREVIEWED).map(|queue| async move {
        let place = (&queue.broker_name, queue.queue_id);
        let current = progress.iter().find(|queue| (&queue.broker_name, queue.queue_id) == place);
        Ok(context! {
            broker => &queue.broker_name,
            queue => queue.queue_id,
            before => current.map_or(queue.min_offset, |current| current.committed_offset),
            after => new_offset(api, topic_name, queue, to).await?,
        })
    }));
    let rows = rows.await.into_iter().collect::<Result<Value, Problem>>()?;

    let retries = pending_retries(api, &group, &topic, broker).await;
    let title = text(title, &[&group, &topic, &target]);
    let back = link("/group", &[("name", &group)]);
    let request = ResetOffsetsRequest {
        group,
        topic,
        broker_name: broker.to_owned(),
        queue_id,
        to: Some(to),
    };
    let mut plan = Plan::new(title, back, Step::Reset(request))
        .warning("Deliveries in flight end. Running consumers continue at the new offsets.")
        .detail("Queues", described.queues.len())
        .detail("Retries of classic consumers", retries);
    plan.queues = context! { rows, total => described.queues.len() };
    Ok(plan)
}

/// A sentence about the retries that the reset leaves; empty if there are none.
async fn pending_retries(api: &Api, group: &str, topic: &str, broker: &str) -> String {
    let request = SkipRetriesRequest {
        group: group.to_owned(),
        topic: topic.to_owned(),
        broker_name: broker.to_owned(),
        dry_run: true,
        ..Default::default()
    };
    let Ok(response) = api.call(request).await else {
        return tr("They could not be counted. Any that are pending go on.").to_owned();
    };

    let count: u64 = response.pages.iter().map(|page| page.waiting + page.due).sum();
    let is_partial = response.pages.iter().any(|page| page.next.is_some());
    if count == 0 && !is_partial {
        return String::new();
    }
    let count = if is_partial { format!("≥ {count}") } else { count.to_string() };
    text("{0} go on. To skip them too, use mqadmin with --skipRetries.", &[&count]).to_string()
}

async fn new_offset(api: &Api, topic: &str, queue: &QueueInfo, to: To) -> Result<u64, Problem> {
    let QueueInfo { queue_id, min_offset: min, max_offset: max, .. } = *queue;
    match to {
        To::Begin(_) => Ok(min),
        To::End(_) => Ok(max),
        To::Offset(offset) if (min..=max).contains(&offset) => Ok(offset),
        To::Offset(_) => Err(Problem::invalid(text(
            "offset: queue {0} of {1} has the offsets {2} to {3}",
            &[&queue_id, &queue.broker_name, &min, &max],
        ))),
        To::TimeMs(from_ms) => {
            let request = QueryMessagesRequest {
                topic: topic.to_owned(),
                broker_name: queue.broker_name.clone(),
                by: Some(By::Any(QueueChoice { queue_id: Some(queue_id) })),
                from_ms,
                max: 1,
                ..Default::default()
            };
            Ok(api.call(request).await?.messages.first().map_or(max, |first| first.offset))
        }
    }
}
