//! Maps paths to handlers.

use std::sync::Arc;

use axum::{
    Router,
    http::{StatusCode, header::CONTENT_TYPE},
    middleware,
    response::Response,
    routing::{get, post},
};

use crate::{
    actions,
    http::{App, RequestContext, guard, login, preferences},
    locale::tr,
    pages,
    problem::Problem,
};

pub(crate) fn router(app: Arc<App>) -> Router {
    let asset = |kind: &'static str, text: &'static str| {
        get(move || std::future::ready(([(CONTENT_TYPE, kind)], text)))
    };
    Router::new()
        .route("/", get(pages::overview::show))
        .route("/topics", get(pages::topics::list))
        .route("/topic", get(pages::topics::show))
        .route("/groups", get(pages::groups::list))
        .route("/group", get(pages::groups::show))
        .route("/clients", get(pages::clients::list))
        .route("/messages", get(pages::search::show))
        .route("/message", get(pages::message::show))
        .route("/message/body", get(pages::download::message_body))
        .route("/dead-letters", get(pages::dead_letters::list))
        .route(
            "/dead-letters/export",
            get(pages::dead_letters::export).post(pages::dead_letters::export),
        )
        .route("/lite-topics", get(pages::lite_topics::list))
        .route("/timers", get(pages::timers::list))
        .route("/transactions", get(pages::transactions::list))
        .route("/users", get(pages::users::list))
        .route("/actions/{action}", get(actions::form).post(actions::preview))
        .route("/confirm", post(actions::confirm))
        .route("/login", get(login::form).post(login::log_in))
        .route("/language", get(preferences::choose_language))
        .route("/logout", post(login::log_out))
        .route("/console.css", asset("text/css", include_str!("../assets/console.css")))
        .route("/console.js", asset("text/javascript", include_str!("../assets/console.js")))
        .route("/icon.svg", asset("image/svg+xml", include_str!("../assets/icon.svg")))
        .fallback(not_found)
        .layer(middleware::from_fn(preferences::apply))
        .layer(middleware::from_fn_with_state(Arc::clone(&app), guard::check))
        .with_state(app)
}

async fn not_found(ctx: RequestContext) -> Response {
    ctx.fail(Problem::new(StatusCode::NOT_FOUND, tr("there is no such page")))
}
