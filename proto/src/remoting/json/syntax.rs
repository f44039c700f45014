//! Rewrites the syntax that fastjson accepts as standard JSON.

use std::{fmt::Write as _, iter::Peekable, str::Chars};

/// Handles single quotes, `\x` escapes, raw control characters, missing and surplus commas,
/// unquoted keys, type suffixes of numbers, `Set[...]` and NUL padding. A flat object that is a key
/// becomes a string. Other faults are left for the parser to report.
pub(in crate::remoting) fn standardize(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut input = text.chars().peekable();
    let mut after_value = false;
    // Only flat objects are quoted: each level of nesting would double the backslashes.
    let mut flat_object = None;
    while let Some(first) = input.next() {
        if first == ',' || is_blank(first) {
            continue;
        }
        if after_value && !matches!(first, ':' | '}' | ']') {
            out.push(',');
        }
        after_value = !matches!(first, ':' | '{' | '[');
        match first {
            '{' => {
                flat_object = Some(out.len());
                out.push(first);
            }
            '}' => {
                out.push(first);
                while input.next_if(|next| is_blank(*next)).is_some() {}
                if let (Some(start), Some(':')) = (flat_object.take(), input.peek()) {
                    let key = serde_json::Value::from(out.split_off(start));
                    out += &key.to_string();
                }
            }
            ':' | '[' | ']' => out.push(first),
            '"' | '\'' => copy_string(first, &mut input, &mut out),
            _ => {
                let mut word = String::from(first);
                let in_word = |next: &char| !is_blank(*next) && !",:{}[]\"'".contains(*next);
                word.extend(std::iter::from_fn(|| input.next_if(in_word)));
                while input.next_if(|next| is_blank(*next)).is_some() {}
                match (word.as_str(), input.peek()) {
                    (key, Some(':')) => out.extend(["\"", key, "\""]),
                    ("Set" | "TreeSet", Some('[')) => after_value = false,
                    (word, _) => out.push_str(word.trim_end_matches(['L', 'S', 'B', 'F', 'D'])),
                }
            }
        }
    }
    out
}

fn is_blank(character: char) -> bool {
    character <= ' '
}

fn copy_string(quote: char, input: &mut Peekable<Chars<'_>>, out: &mut String) {
    out.push('"');
    while let Some(character) = input.next() {
        match character {
            _ if character == quote => return out.push('"'),
            '"' => out.push_str("\\\""),
            '\\' => match input.next() {
                Some('\'') => out.push('\''),
                Some('x') => out.push_str("\\u00"),
                escaped => out.extend(['\\'].into_iter().chain(escaped)),
            },
            ..' ' => write!(out, "\\u{:04x}", u32::from(character)).expect("a string takes it"),
            _ => out.push(character),
        }
    }
}
