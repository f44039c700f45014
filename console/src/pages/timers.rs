//! The delayed messages of a topic that are not due yet.

use axum::response::Response;
use minijinja::{Value, context};
use proto::admin::{
    ListTimersRequest, PendingMessage, ReadPendingRequest, Timer, TimerPlace, TimerStretch,
};

use super::pending;
use crate::{api::for_rows, http::RequestContext, problem::Problem};

/// Timers of each broker group on one page.
const TIMERS: u32 = 50;

pub(crate) async fn list(ctx: RequestContext) -> Response {
    let stretches = ctx.or_report(read(&ctx).await);
    let ctx = &ctx;
    let brokers = stretches.iter().map(|stretch| async move {
        let mut request = ReadPendingRequest {
            topic: ctx.params.text("topic").to_owned(),
            broker_name: stretch.broker_name.clone(),
            ..Default::default()
        };
        let place = |timer: &Timer| TimerPlace { due_ms: timer.due_ms, number: timer.number };
        request.timers = stretch.timers.iter().map(place).collect();
        let messages = pending::read(&ctx.api, request).await;
        let rows =
            stretch.timers.iter().enumerate().map(|(nth, timer)| row(timer, messages.get(nth)));
        context! {
            name => &stretch.broker_name,
            waiting => stretch.waiting,
            rows => rows.collect::<Value>(),
            next => stretch.next.map(|next| context! { due => next.due_ms, number => next.number }),
        }
    });
    let brokers = for_rows(brokers).await;
    ctx.render("timers.html", context! { brokers => brokers.into_iter().collect::<Value>() })
}

async fn read(ctx: &RequestContext) -> Result<Vec<TimerStretch>, Problem> {
    let params = &ctx.params;
    if !params.has("topic") {
        return Ok(Vec::new());
    }
    let request = ListTimersRequest {
        topic: params.text("topic").to_owned(),
        broker_name: params.text("broker").to_owned(),
        from_ms: params.optional("due")?.or(params.time("from")?).unwrap_or(0),
        from_number: params.optional("number")?.unwrap_or(0),
        max: TIMERS,
        ..Default::default()
    };
    Ok(ctx.api.read(request).await.stretches)
}

fn row(timer: &Timer, message: Option<&PendingMessage>) -> Value {
    context! {
        content => pending::content(message),
        id => &timer.message_id,
        due => timer.due_ms,
        sent => timer.sent_ms,
        queue => timer.queue_id,
        bytes => timer.message_bytes,
    }
}
