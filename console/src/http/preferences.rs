//! The browser's language and time zone.

use axum::{
    extract::Request,
    http::{HeaderMap, StatusCode, header},
    middleware::Next,
    response::{IntoResponse, Redirect, Response},
};
use jiff::tz::TimeZone;

use super::{
    Params,
    login::{cookie, is_local_path},
};
use crate::locale::{Language, Locale, zone_named};

const LANGUAGE_COOKIE: &str = "raftmq_language";
/// Set by `console.js`.
const ZONE_COOKIE: &str = "raftmq_zone";
const COOKIE_SECONDS: u32 = 365 * 24 * 3600;

pub(crate) async fn apply(request: Request, next: Next) -> Response {
    locale(request.headers()).scope(next.run(request)).await
}

fn locale(headers: &HeaderMap) -> Locale {
    let accepted = headers.get(header::ACCEPT_LANGUAGE).and_then(|list| list.to_str().ok());
    let mut lists = cookie(headers, LANGUAGE_COOKIE).into_iter().chain(accepted);
    Locale {
        language: lists.find_map(Language::first_of).unwrap_or_default(),
        zone: cookie(headers, ZONE_COOKIE).and_then(zone_named).unwrap_or(TimeZone::UTC),
    }
}

/// Remembers the language `to`, and returns to the page `next`.
pub(crate) async fn choose_language(request: Request) -> Response {
    let form = Params::read(request).await.unwrap_or_default();
    let Some(tag) = Language::first_of(form.text("to")).map(Language::tag) else {
        return (StatusCode::BAD_REQUEST, "to: expected en or zh-CN\n").into_response();
    };
    let cookie = format!("{LANGUAGE_COOKIE}={tag}; Path=/; Max-Age={COOKIE_SECONDS}; SameSite=Lax");
    let next = Some(form.text("next")).filter(|next| is_local_path(next)).unwrap_or("/");
    ([(header::SET_COOKIE, cookie)], Redirect::to(next)).into_response()
}
