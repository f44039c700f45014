//! The language and time zone of the request that is being served.
//!
//! English texts are the keys of `locales/zh-CN.json`. In a text, `{0}` stands for an argument,
//! `**` encloses bold text and a backquote encloses code.

#[cfg(test)]
mod tests;

use std::{collections::HashMap, fmt::Display, sync::LazyLock};

use jiff::tz::{TimeZone, TimeZoneDatabase};
use minijinja::{HtmlEscape, Value};
use raftmq_admin::wording::{self, fill};

static CHINESE: LazyLock<HashMap<String, String>> = LazyLock::new(|| {
    serde_json::from_str(include_str!("../../locales/zh-CN.json")).expect("a test parses it")
});

tokio::task_local! {
    static CURRENT: Locale;
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Language {
    #[default]
    English,
    Chinese,
}

impl Language {
    /// The first supported language of an `Accept-Language` list, which browsers sort by preference.
    pub(crate) fn first_of(list: &str) -> Option<Self> {
        list.split(',').find_map(|tag| {
            match &*tag.trim().split(['-', ';']).next()?.to_lowercase() {
                "en" => Some(Self::English),
                "zh" => Some(Self::Chinese),
                _ => None,
            }
        })
    }

    pub(crate) fn current() -> Self {
        CURRENT.try_with(|locale| locale.language).unwrap_or_default()
    }

    pub(crate) fn tag(self) -> &'static str {
        match self {
            Self::English => "en",
            Self::Chinese => "zh-CN",
        }
    }
}

pub(crate) struct Locale {
    pub(crate) language: Language,
    pub(crate) zone: TimeZone,
}

impl Locale {
    pub(crate) fn scope<F: Future>(self, request: F) -> impl Future<Output = F::Output> {
        CURRENT.scope(self, request)
    }
}

/// From the bundled database: a container may have none, and browsers use legacy names.
pub(crate) fn zone_named(name: &str) -> Option<TimeZone> {
    TimeZoneDatabase::bundled().get(name).ok().filter(|zone| zone.iana_name().is_some())
}

pub(crate) fn zone() -> TimeZone {
    CURRENT.try_with(|locale| locale.zone.clone()).unwrap_or(TimeZone::UTC)
}

pub(crate) fn zone_name() -> String {
    zone().iana_name().unwrap_or("UTC").to_owned()
}

/// Translates a text into the request's language.
pub(crate) fn tr(text: &str) -> &str {
    match Language::current() {
        Language::English => text,
        Language::Chinese => CHINESE.get(text).map_or(text, String::as_str),
    }
}

/// Marks a text that a template translates, for the test of the translations.
pub(crate) const fn msgid(text: &'static str) -> &'static str {
    text
}

/// A text with its arguments. It is displayed in the request's language.
#[derive(Debug, Clone, Default)]
pub(crate) struct Text(pub(crate) wording::Text);

pub(crate) fn text(pattern: &'static str, arguments: &[&dyn Display]) -> Text {
    Text(wording::text(pattern, arguments))
}

impl Text {
    pub(crate) fn english(&self) -> String {
        self.0.to_string()
    }

    pub(crate) fn to_html(&self) -> Value {
        html(self.0.pattern, &self.0.arguments.iter().map(Value::from).collect::<Vec<_>>())
    }
}

impl Display for Text {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&fill(tr(self.0.pattern), &self.0.arguments))
    }
}

/// Translates and escapes a text. Its arguments are escaped too, unless a template rendered them.
pub(crate) fn html(pattern: &str, arguments: &[Value]) -> Value {
    let mut pattern = HtmlEscape(tr(pattern)).to_string();
    for (mark, tag) in [("**", "b"), ("`", "code")] {
        let parts = pattern.split(mark).enumerate();
        let enclose = |(at, part)| {
            if at % 2 == 1 { format!("<{tag}>{part}</{tag}>") } else { String::from(part) }
        };
        pattern = parts.map(enclose).collect();
    }
    let escaped = arguments.iter().map(|argument| {
        if argument.is_safe() {
            argument.to_string()
        } else {
            HtmlEscape(&argument.to_string()).to_string()
        }
    });
    Value::from_safe_string(fill(&pattern, &escaped.collect::<Vec<_>>()))
}
