//! The delayed messages of a topic that are not due yet.

use axum::response::Response;
use minijinja::{Value, context};
use proto::admin::{ListTimersRequest, Timer, TimerStretch};

use crate::{api::Problem, http::RequestContext};

/// Timers of each broker group on one page.
const TIMERS: u32 = 50;

pub(crate) async fn list(ctx: RequestContext) -> Response {
    let stretches = ctx.or_report(read(&ctx).await);
    let brokers = stretches.iter().map(|stretch| {
        context! {
            name => &stretch.broker_name,
            waiting => stretch.waiting,
            rows => stretch.timers.iter().map(row).collect::<Value>(),
            next => stretch.next.map(|next| context! { due => next.due_ms, number => next.number }),
        }
    });
    ctx.render("timers.html", context! { brokers => brokers.collect::<Value>() })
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
    Ok(ctx.api.call(request).await?.stretches)
}

fn row(timer: &Timer) -> Value {
    context! {
        id => &timer.message_id,
        due => timer.due_ms,
        sent => timer.sent_ms,
        queue => timer.queue_id,
        bytes => timer.message_bytes,
    }
}
