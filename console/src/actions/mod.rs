//! Changes, in three steps: a form, a preview of the plan made from it, and its confirmation.
//!
//! The plan stays on the server under a token that works once, so a confirmation does exactly what
//! was previewed, and a reload does not repeat it.

mod groups;
mod leadership;
mod messages;
mod offsets;
mod topics;
mod unread;
mod users;

use axum::{extract::Path, http::StatusCode, response::Response};
use minijinja::{Value, context};

use crate::{
    api::Problem,
    http::RequestContext,
    locale::tr,
    plan::{Outcome, Pending},
    view,
};

/// The actions that `admin.secret_file` does not cover.
const WITHOUT_SECRET: [&str; 5] = ["send", "user", "delete-user", "policy", "delete-policy"];

pub(crate) async fn form(Path(action): Path<String>, mut ctx: RequestContext) -> Response {
    let filled = match (permitted(&ctx, &action).await, action.as_str()) {
        (Err(problem), _) => Err(problem),
        (_, "topic") => topics::fill(&mut ctx).await,
        (_, "group") => groups::fill(&mut ctx).await,
        (_, "user") => users::fill(&mut ctx).await,
        (_, action) if has_form(action) => Ok(()),
        _ => Err(unknown()),
    };
    match filled {
        Ok(()) => render_form(&ctx, &action),
        Err(problem) => ctx.fail(problem),
    }
}

fn form_template(action: &str) -> String {
    format!("forms/{action}.html")
}

/// An action without a form starts from a button.
fn has_form(action: &str) -> bool {
    view::has_template(&form_template(action))
}

fn render_form(ctx: &RequestContext, action: &str) -> Response {
    let types = topics::message_types().map(|kind| kind.as_str_name());
    let page = context! { action, message_types => types.collect::<Value>() };
    ctx.render(&form_template(action), page)
}

pub(crate) async fn preview(Path(action): Path<String>, mut ctx: RequestContext) -> Response {
    if let Err(problem) = permitted(&ctx, &action).await {
        return ctx.fail(problem);
    }
    let params = &ctx.params;
    let plan = match action.as_str() {
        "topic" => topics::put(&ctx).await,
        "delete-topic" => topics::delete(&ctx).await,
        "group" => groups::put(&mut ctx).await,
        "delete-group" => groups::delete(params),
        "forget-topic" => unread::forget_topic(&ctx).await,
        "reset" => offsets::reset(&ctx).await,
        "send" => messages::send(&ctx),
        "redrive" => messages::redrive(params),
        "resend" => messages::resend(params),
        "resend-message" => messages::resend_message(params),
        "purge" => topics::purge(&ctx).await,
        "resolve" => messages::resolve(&ctx).await,
        "transfer" => leadership::transfer(params),
        "user" => users::put(params),
        "delete-user" => users::delete(params),
        "policy" => users::put_policy(params),
        "delete-policy" => users::delete_policy(params),
        _ => Err(unknown()),
    };
    match plan {
        Ok(plan) => {
            let shown = plan.to_value();
            let token = ctx.app.pending.insert(Pending { user: ctx.api.user().into(), plan });
            ctx.render("confirm.html", context! { plan => shown, token })
        }
        Err(problem) if has_form(&action) => {
            ctx.api.report(problem);
            render_form(&ctx, &action)
        }
        Err(problem) => ctx.fail(problem),
    }
}

pub(crate) async fn confirm(mut ctx: RequestContext) -> Response {
    if let Err(problem) = writable(&ctx) {
        return ctx.fail(problem);
    }
    let pending = ctx.app.pending.remove(ctx.params.text("token"));
    let Some(Pending { user, plan }) = pending.filter(|pending| pending.user == ctx.api.user())
    else {
        let why = tr("this confirmation has expired or was already used; nothing was changed now");
        return ctx.fail(Problem::new(StatusCode::GONE, why));
    };
    ctx.api.scope.cluster.clone_from(&plan.cluster);
    let shown = plan.to_value();
    let action = plan.title.english();
    let Outcome { results, repeat, failure } = plan.execute(&ctx.api).await;

    // The gateway audits each change of the plan, but no sends.
    let outcome = match (&failure, &repeat) {
        (Some(problem), _) => problem.message.as_str(),
        (None, Some(_)) => "dropped as a repeat",
        (None, None) => "done",
    };
    tracing::info!(target: "audit", user, source = %ctx.peer.ip, action, outcome, "console action");

    failure.into_iter().for_each(|problem| ctx.api.report(problem));
    let results = results.into_iter().collect::<Value>();
    let repeat = repeat.map(|repeat| context! { first_id => repeat.first_id, link => repeat.link });
    ctx.render("done.html", context! { plan => shown, results, repeat })
}

async fn permitted(ctx: &RequestContext, action: &str) -> Result<(), Problem> {
    writable(ctx)?;
    if !WITHOUT_SECRET.contains(&action) && ctx.api.check_operator_secret().await {
        let why = tr("admin.secret_file is set; make this change with mqadmin --secret-file");
        return Err(Problem::new(StatusCode::FORBIDDEN, why));
    }
    Ok(())
}

fn writable(ctx: &RequestContext) -> Result<(), Problem> {
    let why = tr("the console is read-only: auth.mode is off and it is not bound to loopback");
    if ctx.app.read_only { Err(Problem::new(StatusCode::FORBIDDEN, why)) } else { Ok(()) }
}

fn unknown() -> Problem {
    Problem::new(StatusCode::NOT_FOUND, tr("there is no such action"))
}
