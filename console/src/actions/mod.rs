//! Changes, in three steps: a form, a preview of the [`Plan`] made from it, and its confirmation.
//!
//! The plan stays on the server under a token that works once, so a confirmation does exactly what
//! was previewed, and a reload does not repeat it.

mod groups;
mod leadership;
mod messages;
mod offsets;
mod plan;
mod topics;
mod users;

use axum::{extract::Path, http::StatusCode, response::Response};
use minijinja::{Value, context};

use self::plan::Plan;
use crate::{api::Problem, http::Visit};

/// The actions that have a form. The others start from a button.
const FORMS: [&str; 7] = ["topic", "group", "send", "reset", "redrive", "user", "policy"];

/// A plan that waits for its user's confirmation.
pub(crate) struct Pending {
    user: String,
    plan: Plan,
}

pub(crate) async fn form(Path(action): Path<String>, mut visit: Visit) -> Response {
    let filled = match (writable(&visit), action.as_str()) {
        (Err(problem), _) => Err(problem),
        (_, "topic") => topics::fill(&mut visit).await,
        (_, "group") => groups::fill(&mut visit).await,
        (_, "user") => users::fill(&mut visit).await,
        (_, action) if FORMS.contains(&action) => Ok(()),
        _ => Err(unknown()),
    };
    match filled {
        Ok(()) => render_form(&visit, &action),
        Err(problem) => visit.fail(problem),
    }
}

fn render_form(visit: &Visit, action: &str) -> Response {
    let types = topics::message_types().map(|kind| kind.as_str_name());
    let page = context! { action, message_types => types.collect::<Value>() };
    visit.render(&format!("forms/{action}.html"), page)
}

pub(crate) async fn preview(Path(action): Path<String>, mut visit: Visit) -> Response {
    if let Err(problem) = writable(&visit) {
        return visit.fail(problem);
    }
    let params = &visit.params;
    let plan = match action.as_str() {
        "topic" => topics::put(&visit).await,
        "delete-topic" => topics::delete(&visit).await,
        "group" => groups::put(&mut visit).await,
        "delete-group" => groups::delete(params),
        "reset" => offsets::reset(&visit).await,
        "send" => messages::send(&visit),
        "redrive" => messages::redrive(params),
        "resolve" => messages::resolve(params),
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
            let token = visit.app.pending.insert(Pending { user: visit.api.user().into(), plan });
            visit.render("confirm.html", context! { plan => shown, token })
        }
        Err(problem) if FORMS.contains(&action.as_str()) => {
            visit.api.report(problem);
            render_form(&visit, &action)
        }
        Err(problem) => visit.fail(problem),
    }
}

pub(crate) async fn confirm(mut visit: Visit) -> Response {
    if let Err(problem) = writable(&visit) {
        return visit.fail(problem);
    }
    let pending = visit.app.pending.remove(visit.params.text("token"));
    let Some(Pending { user, plan }) = pending.filter(|it| it.user == visit.api.user()) else {
        let why = "this confirmation has expired or was already used; nothing was changed now";
        return visit.fail(Problem::new(StatusCode::GONE, why));
    };
    visit.api.scope.cluster.clone_from(&plan.cluster);
    let (shown, action) = (plan.to_value(), plan.title.clone());
    let (results, failure) = plan.execute(&visit.api).await;
    // The gateway audits neither sends nor anything while auth.mode is off.
    let outcome = failure.as_ref().map_or("done", |problem| &problem.message);
    tracing::info!(target: "audit", user, source = %visit.peer.ip, action, outcome, "console action");
    failure.into_iter().for_each(|problem| visit.api.report(problem));
    let results = results.into_iter().collect::<Value>();
    visit.render("done.html", context! { plan => shown, results })
}

fn writable(visit: &Visit) -> Result<(), Problem> {
    let why = "the console is read-only: auth.mode is off and it is not bound to loopback";
    if visit.app.read_only { Err(Problem::new(StatusCode::FORBIDDEN, why)) } else { Ok(()) }
}

fn unknown() -> Problem {
    Problem::new(StatusCode::NOT_FOUND, "there is no such action")
}
