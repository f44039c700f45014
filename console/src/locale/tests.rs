use std::{collections::BTreeSet, fs, path::Path};

use super::*;

fn sources(directory: &Path) -> Vec<String> {
    let paths = fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path());
    let read = |path: std::path::PathBuf| {
        if path.is_dir() { sources(&path) } else { vec![fs::read_to_string(path).unwrap()] }
    };
    paths
        .filter(|path| !path.ends_with("locale") && !path.ends_with("config.rs"))
        .flat_map(read)
        .collect()
}

fn folder(name: &str) -> Vec<String> {
    sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join(name))
}

/// Splits a text into the parts outside and inside of the delimiters.
fn split(text: &str, open: &str, close: &str) -> (String, String) {
    let mut parts = text.split(open);
    let mut outside = parts.next().unwrap().to_owned();
    let mut inside = String::new();
    for (inner, outer) in parts.map(|part| part.split_once(close).unwrap()) {
        outside.extend([" ", outer]);
        inside.extend([inner, "\n"]);
    }
    (outside, inside)
}

/// The literal text of a template, and its expressions.
fn parse(template: &str) -> (String, String) {
    let (rest, statements) = split(&split(template, "{#", "#}").0, "{%", "%}");
    let (rest, expressions) = split(&rest, "{{", "}}");
    (split(&rest, "<", ">").0, statements + &expressions)
}

/// String literals that begin like a sentence, or that are passed to a translating function.
fn texts(code: &str) -> Vec<String> {
    let parts: Vec<&str> = code.split('"').collect();
    let literals = parts.as_chunks::<2>().0.iter().filter_map(|pair| {
        let callee = pair[0].trim_end().strip_suffix('(').unwrap_or_default();
        let callee = callee.rsplit(|c: char| !(c.is_alphanumeric() || "_.".contains(c))).next()?;
        let text = pair[1].trim_start_matches('#').split('@').next()?;
        let is_sentence = matches!(
            text.trim_start_matches('*').as_bytes(),
            [b'A'..=b'Z', b'a'..=b'z' | b' ', ..]
        );
        (is_sentence || ["_", "tr", "text", "msgid"].contains(&callee)).then(|| text.to_owned())
    });
    literals.collect()
}

#[test]
fn every_text_is_translated_and_every_translation_is_used() {
    let mut used: BTreeSet<_> =
        folder("templates").iter().flat_map(|template| texts(&parse(template).1)).collect();
    for source in [folder("src"), folder("../admin/src/wording")].concat() {
        let lines = source.lines().take_while(|line| *line != "#[cfg(test)]");
        let code: String = lines.filter(|line| !line.trim().starts_with("//")).collect();
        used.extend(texts(&code.replace("'\"'", "")));
    }
    used.retain(|text| !text.ends_with("iB") && text != "ConsoleLogin");
    let translated: BTreeSet<_> = CHINESE.keys().cloned().collect();
    let missing = &used - &translated;
    let unused = &translated - &used;
    assert!(missing.is_empty() && unused.is_empty(), "missing: {missing:#?}\nunused: {unused:#?}");
    for (english, chinese) in CHINESE.iter() {
        for mark in ["{0}", "{1}", "{2}", "{3}", "{4}", "**", "`"] {
            assert_eq!(english.matches(mark).count(), chinese.matches(mark).count(), "{english}");
        }
    }
}

#[test]
fn templates_have_no_words_outside_of_translations() {
    for template in folder("templates") {
        let literal = parse(&template).0.replace("RaftMQ", "").replace("English", "");
        assert!(!literal.contains(|c: char| c.is_ascii_alphabetic()), "{literal}");
    }
}

#[test]
fn arguments_are_neither_markup_nor_placeholders() {
    let html =
        html("**{0}** <i> `{1}`", &["<x>{1}**".into(), Value::from_safe_string("<a>".into())]);
    assert_eq!(html.to_string(), "<b>&lt;x&gt;{1}**</b> &lt;i&gt; <code><a></code>");
}

#[test]
fn the_first_supported_language_wins() {
    assert_eq!(Language::first_of("de, zh-CN;q=0.9, en;q=0.8"), Some(Language::Chinese));
    assert_eq!(Language::first_of("en-GB,zh;q=0.5"), Some(Language::English));
    assert_eq!(Language::first_of("fr"), None);
}
