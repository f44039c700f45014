//! Turns data into HTML. Templates escape every value; the only markup from Rust is a chart's SVG
//! and the emphasis in a translation.

pub(crate) mod body;
pub(crate) mod chart;
pub(crate) mod format;

use std::sync::LazyLock;

use axum::{
    http::StatusCode,
    response::{Html, IntoResponse, Response},
};
use minijinja::{
    AutoEscape, Environment, Error, Value,
    value::{Kwargs, Rest},
};
use proto::ErrorChain;

use crate::{
    http::link,
    locale::{self, Language},
};

#[allow(
    elided_lifetimes_in_paths,
    unused_qualifications,
    reason = "in the code that build.rs generates"
)]
static ENVIRONMENT: LazyLock<Environment<'static>> = LazyLock::new(|| {
    let mut environment = Environment::new();
    environment.set_auto_escape_callback(|_| AutoEscape::Html);
    minijinja_embed::load_templates!(environment);
    environment.add_function("url", url);
    environment.add_function("_", translate);
    environment.add_function("language", || Language::current().tag());
    environment.add_function("zone", locale::zone_name);
    environment.add_filter("span", format::span);
    environment.add_filter("number", format::number);
    environment.add_filter("rate", format::rate);
    environment.add_filter("bytes", format::bytes);
    environment.add_filter("time", format::time);
    environment.add_filter("exact_time", format::exact_time);
    environment.add_filter("relative", format::relative);
    let build = proto::build_info::current();
    environment.add_global("version", format!("{} ({})", build.version, build.commit));
    environment
});

pub(crate) fn has_template(name: &str) -> bool {
    ENVIRONMENT.get_template(name).is_ok()
}

pub(crate) fn render(status: StatusCode, template: &str, page: Value) -> Response {
    match ENVIRONMENT.get_template(template).and_then(|template| template.render(page)) {
        Ok(html) => (status, Html(html)).into_response(),
        Err(error) => {
            tracing::error!(error = %ErrorChain(&error), "failed to render a console page");
            (StatusCode::INTERNAL_SERVER_ERROR, "failed to render the page\n").into_response()
        }
    }
}

/// `_(text, arguments)` in a template. A text that is already translated passes unchanged.
#[expect(clippy::needless_pass_by_value, reason = "minijinja passes it so")]
fn translate(text: Value, arguments: Rest<Value>) -> Value {
    if text.is_safe() { text } else { locale::html(&text.to_string(), &arguments) }
}

/// `url("/topic", name=topic)` in a template.
#[expect(clippy::needless_pass_by_value, reason = "minijinja passes it so")]
fn url(path: &str, fields: Kwargs) -> Result<String, Error> {
    let text =
        |name| Ok((name, fields.get::<Option<Value>>(name)?.unwrap_or_default().to_string()));
    let fields = fields.args().map(text).collect::<Result<Vec<_>, Error>>()?;
    Ok(link(path, &fields.iter().map(|(name, value)| (*name, &**value)).collect::<Vec<_>>()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_template_parses_and_none_turns_escaping_off() {
        assert!(has_template("layout.html") && has_template("forms/purge.html"));

        for (name, template) in ENVIRONMENT.templates() {
            let source = template.source();
            assert!(!source.contains("safe") && !source.contains("autoescape"), "{name}");
        }
    }
}
