//! The fields of a query string or a form.

use std::{collections::BTreeMap, fmt::Display, str::FromStr, time::Duration};

use axum::{body, extract::Request, http::StatusCode};
use jiff::{civil::DateTime, tz::TimeZone};
use minijinja::Value;
use proto::units::{parse_duration, parse_size};

use crate::{
    locale::{text, tr, zone_named},
    problem::Problem,
};

/// Bytes of a submitted form.
const FORM_BYTES: usize = 256 << 10;

/// A path with a query string. Empty values are left out.
pub(crate) fn link(path: &str, fields: &[(&str, &str)]) -> String {
    let mut query = form_urlencoded::Serializer::new(String::new());
    query.extend_pairs(fields.iter().filter(|(_, value)| !value.is_empty()));
    match query.finish() {
        query if query.is_empty() => path.to_owned(),
        query => format!("{path}?{query}"),
    }
}

#[derive(Clone, Default)]
pub(crate) struct Params(BTreeMap<String, String>);

impl Params {
    pub(super) async fn read(request: Request) -> Result<Self, Problem> {
        let (head, body) = request.into_parts();
        let body = body::to_bytes(body, FORM_BYTES).await.map_err(|_| {
            let why = text("the form is incomplete or larger than {0} bytes", &[&FORM_BYTES]);
            Problem::new(StatusCode::PAYLOAD_TOO_LARGE, why)
        })?;
        let query = form_urlencoded::parse(head.uri.query().unwrap_or_default().as_bytes());
        Ok(Self(
            query.chain(form_urlencoded::parse(&body)).map(|(k, v)| (k.into(), v.into())).collect(),
        ))
    }

    pub(crate) fn set(&mut self, name: &str, value: impl Display) {
        self.0.insert(name.to_owned(), value.to_string());
    }

    /// Sets a checkbox.
    pub(crate) fn check(&mut self, name: &str, checked: bool) {
        self.set(name, if checked { "on" } else { "" });
    }

    /// Keeps the values that a form begins with in its field `was`.
    pub(crate) fn remember(&mut self) {
        let fields =
            self.0.iter().filter(|(name, _)| !["was", "password"].contains(&name.as_str()));
        let encoded = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
        self.set("was", encoded);
    }

    /// Whether an edit is to carry this field. It leaves out those that the user has not touched, which
    /// someone else may have changed since the form was opened.
    pub(crate) fn is_changed(&self, name: &str) -> bool {
        !self.has("edit") || !self.has("was") || self.before().text(name) != self.text(name)
    }

    /// The values that an edit form began with.
    pub(crate) fn before(&self) -> Self {
        let was = if self.has("edit") { self.raw("was") } else { "" };
        Self(form_urlencoded::parse(was.as_bytes()).into_owned().collect())
    }

    /// The value of a checkbox, unless an edit leaves it as it is.
    pub(crate) fn changed_flag(&self, name: &str) -> Option<bool> {
        self.is_changed(name).then(|| self.has(name))
    }

    pub(crate) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.keys().map(String::as_str)
    }

    /// As sent; empty if absent.
    pub(crate) fn raw(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    /// Without surrounding white space.
    pub(crate) fn text(&self, name: &str) -> &str {
        self.raw(name).trim()
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        !self.text(name).is_empty()
    }

    /// The items of a field, separated by commas or white space.
    pub(crate) fn list(&self, name: &str) -> Vec<String> {
        let items = self.text(name).split(|c: char| [',', '，'].contains(&c) || c.is_whitespace());
        items.filter(|item| !item.is_empty()).map(str::to_owned).collect()
    }

    pub(crate) fn optional<T: FromStr<Err: Display>>(
        &self,
        name: &str,
    ) -> Result<Option<T>, Problem> {
        self.parsed(name, str::parse)
    }

    fn parsed<T, E: Display>(
        &self,
        name: &str,
        parse: fn(&str) -> Result<T, E>,
    ) -> Result<Option<T>, Problem> {
        let parsed = self.has(name).then(|| parse(self.text(name))).transpose();
        parsed.map_err(|error| Problem::bad_value(invalid(name, error).message))
    }

    pub(crate) fn required<T: FromStr<Err: Display>>(&self, name: &str) -> Result<T, Problem> {
        self.optional(name)?.ok_or_else(|| invalid(name, tr("a value is required")))
    }

    /// Such as `90s` or `3days`.
    pub(crate) fn duration(&self, name: &str) -> Result<Option<Duration>, Problem> {
        self.parsed(name, parse_duration)
    }

    /// Such as `512` or `10GiB`.
    pub(crate) fn size(&self, name: &str) -> Result<Option<u64>, Problem> {
        self.parsed(name, parse_size)
    }

    /// A date and time, as milliseconds since 1970. It is in UTC unless the field `zone` names another
    /// zone, so that a link means the same in every browser.
    pub(crate) fn time(&self, name: &str) -> Result<Option<u64>, Problem> {
        let millis = |time: DateTime| {
            let zone =
                if self.has("zone") { zone_named(self.text("zone")) } else { Some(TimeZone::UTC) };
            let zone = zone.ok_or_else(|| invalid("zone", tr("unknown time zone")))?;
            let time = zone.to_timestamp(time).ok();
            let millis = time.and_then(|time| u64::try_from(time.as_millisecond()).ok());
            millis.ok_or_else(|| invalid(name, tr("the year must be from 1970 to 9998")))
        };
        self.optional(name)?.map(millis).transpose()
    }

    /// A link to `path` with these fields, one of them replaced.
    pub(super) fn link_with(&self, path: &str, name: &str, value: &str) -> String {
        let others = self.0.iter().map(|(k, v)| (&**k, &**v)).filter(|(key, _)| *key != name);
        link(path, &others.chain([(name, value)]).collect::<Vec<_>>())
    }

    /// For templates, which never get a password back.
    pub(super) fn to_value(&self) -> Value {
        Value::from_pairs(self.0.iter().filter(|(name, _)| *name != "password"))
    }
}

fn invalid(name: &str, why: impl Display) -> Problem {
    Problem::invalid(format!("{}: {why}", name.replace('_', " ")))
}
