//! Changes, in three steps: a form, a preview of the plan made from it, and its confirmation.
//!
//! The plan stays on the server under a token, so a confirmation does exactly what was previewed. Its
//! first confirmation executes it, and each further one shows the same outcome.

mod dead_letters;
mod groups;
mod leadership;
mod messages;
mod offsets;
mod specs;
mod topics;
mod unread;
mod users;

use std::sync::{Arc, OnceLock};

use axum::{extract::Path, http::StatusCode, response::Response};
use futures::FutureExt as _;
use minijinja::{Value, context};
use proto::{acl::Actions, admin::error::Fate, users::Permission};

use crate::{
    http::RequestContext,
    locale::tr,
    plan::{Outcome, Pending, Plan},
    problem::Problem,
    view,
};

/// The actions that `admin.secret_file` does not cover.
const WITHOUT_SECRET: [&str; 5] = ["send", "user", "delete-user", "policy", "delete-policy"];
/// The actions that need Update on the cluster, and have no dry run that would check it.
const ON_CLUSTER: [&str; 2] = ["transfer", "resolve"];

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
        Ok(()) => {
            ctx.params.remember();
            render_form(&ctx, &action)
        }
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
    let plan = match action.as_str() {
        "topic" => topics::put(&ctx).await,
        "delete-topic" => topics::delete(&ctx).await,
        "group" => groups::put(&ctx).await,
        "delete-group" => groups::delete(&ctx).await,
        "forget-topic" => unread::forget_topic(&ctx).await,
        "reset" => offsets::reset(&ctx).await,
        "send" => messages::send(&mut ctx).await,
        "redrive" => dead_letters::redrive(&ctx).await,
        "resend" => dead_letters::resend(&ctx).await,
        "resend-message" => messages::resend(&ctx).await,
        "purge" => topics::purge(&ctx).await,
        "resolve" => messages::resolve(&ctx).await,
        "transfer" => leadership::transfer(&ctx.params),
        "user" => users::put(&ctx).await,
        "delete-user" => users::delete(&ctx).await,
        "policy" => users::put_policy(&ctx).await,
        "delete-policy" => users::delete_policy(&ctx).await,
        _ => Err(unknown()),
    };
    match plan {
        Ok(plan) => {
            let shown = plan.to_value();
            let user = ctx.api.user().to_owned();
            let pending =
                Pending { user, plan, action, form: ctx.params.clone(), outcome: OnceLock::new() };
            let token = ctx.app.pending.insert(Arc::new(pending));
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
    let pending = ctx.app.pending.get(ctx.params.text("token"));
    let Some(pending) = pending.filter(|pending| pending.user == ctx.api.user()) else {
        let why = tr("this confirmation has expired; nothing was changed now");
        return ctx.fail(Problem::new(StatusCode::GONE, why));
    };
    ctx.api.scope.cluster.clone_from(&pending.plan.cluster);

    let outcome = pending.outcome.get_or_init(|| execute(&ctx, &pending.plan).boxed().shared());
    let outcome = outcome.clone().await;

    if let Some(error) = &outcome.error {
        ctx.api.report(error.clone().into());
        let has_done_nothing = error.fate() != Fate::Unknown && error.done_on.is_empty();
        if has_done_nothing && has_form(&pending.action) {
            ctx.params = pending.form.clone();
            return render_form(&ctx, &pending.action);
        }
    }
    ctx.render("done.html", context! { plan => pending.plan.to_value(), ..outcome.to_value() })
}

/// Runs as a task, because a second click cancels the request of the first.
fn execute(ctx: &RequestContext, plan: &Plan) -> impl Future<Output = Arc<Outcome>> + use<> {
    let api = ctx.api.detached();
    let step = plan.step.clone();
    let action = plan.title.english();
    let source = ctx.peer.ip;

    let task = tokio::spawn(async move {
        let outcome = step.execute(&api).await;

        // The gateway audits each change, but no sends.
        let user = api.user();
        tracing::info!(target: "audit", user, %source, action, outcome = outcome.in_words(), "console action");
        Arc::new(outcome)
    });
    task.map(Result::unwrap_or_default)
}

async fn permitted(ctx: &RequestContext, action: &str) -> Result<(), Problem> {
    writable(ctx)?;
    if ON_CLUSTER.contains(&action) && !ctx.api.may(&Permission::cluster(Actions::UPDATE)) {
        let why = tr("this needs the permission Update on the cluster");
        return Err(Problem::new(StatusCode::FORBIDDEN, why));
    }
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
