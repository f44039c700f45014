//! YAML files, which may hold secret keys. Scalars stay as written, so `secretKey: 0012` is no number,
//! and errors name a line without quoting it.

use std::{collections::HashMap, path::Path, rc::Rc};

use anyhow::{Context, Result, anyhow, bail, ensure};
use yaml_rust2::{
    parser::{Event, Parser},
    scanner::TScalarStyle,
};

/// Bounds recursion. The formats that are read have up to seven levels.
const MAX_DEPTH: usize = 16;

/// Clones share their contents, so aliases cost no memory.
#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) line: usize,
    value: Rc<Value>,
}

enum Value {
    Null,
    Text(String),
    List(Vec<Node>),
    /// Each key with its line and its value.
    Map(Vec<(String, usize, Node)>),
}

pub(crate) fn read(path: &Path) -> Result<Node> {
    parse(&crate::text_file::read(path)?)
}

pub(crate) fn parse(text: &str) -> Result<Node> {
    match &documents(text)?[..] {
        [] => Ok(Node { line: 1, value: Rc::new(Value::Null) }),
        [only] => Ok(only.clone()),
        [_, second, ..] => bail!("line {}: a second YAML document", second.line),
    }
}

/// The documents that are not empty.
pub(crate) fn documents(text: &str) -> Result<Vec<Node>> {
    // The parser takes a NUL for the end of the text.
    ensure!(!text.contains('\0'), "the file has a NUL byte; save it as UTF-8");
    // Files that were joined have a byte-order mark at the start of each.
    let text = text.replace("\n\u{feff}", "\n");
    let text = text.trim_start_matches('\u{feff}');
    let mut loader = Loader { parser: Parser::new_from_str(text), anchors: HashMap::new() };
    let mut documents = Vec::new();
    loop {
        match loader.event()? {
            (Event::StreamEnd, _) => return Ok(documents),
            (Event::DocumentStart, _) => {
                documents.extend(loader.node(0)?.filter(|node| !node.is_null()));
            }
            _ => {}
        }
    }
}

struct Loader<'a> {
    parser: Parser<std::str::Chars<'a>>,
    anchors: HashMap<usize, Node>,
}

impl Loader<'_> {
    fn event(&mut self) -> Result<(Event, usize)> {
        let (event, marker) = self.parser.next_token().map_err(|error| {
            // After a colon comes the offending character.
            let reason = error.info().split(": ").next().unwrap_or_default();
            anyhow!("line {}: invalid YAML: {reason}", error.marker().line())
        })?;
        Ok((event, marker.line()))
    }

    /// `None` at the end of a list or mapping.
    fn node(&mut self, depth: usize) -> Result<Option<Node>> {
        let (event, line) = self.event()?;
        ensure!(depth < MAX_DEPTH, "line {line}: nested too deeply");
        let (value, anchor) = match event {
            Event::Alias(anchor) => {
                let node = self.anchors.get(&anchor).cloned();
                return node.map(Some).with_context(|| format!("line {line}: recursive alias"));
            }
            Event::Scalar(text, style, anchor, _) => {
                let null = matches!(text.as_str(), "" | "~" | "null" | "Null" | "NULL");
                let null = null && style == TScalarStyle::Plain;
                (if null { Value::Null } else { Value::Text(text) }, anchor)
            }
            Event::SequenceStart(anchor, _) => {
                let items = std::iter::from_fn(|| self.node(depth + 1).transpose());
                (Value::List(items.collect::<Result<_>>()?), anchor)
            }
            Event::MappingStart(anchor, _) => (self.mapping(depth + 1)?, anchor),
            _ => return Ok(None),
        };
        let node = Node { line, value: Rc::new(value) };
        self.anchors.insert(anchor, node.clone());
        Ok(Some(node))
    }

    fn mapping(&mut self, depth: usize) -> Result<Value> {
        let mut entries = Vec::<(String, usize, Node)>::new();
        let mut merged = Vec::new();
        let mut lines = HashMap::new();
        while let Some(key) = self.node(depth)? {
            let name = key.text()?.to_owned();
            let line = key.line;
            let value = self.node(depth)?.with_context(|| format!("line {line}: no value"))?;
            if name == "<<" {
                merged.extend(value.items().iter().cloned());
            } else if let Some(first) = lines.insert(name.clone(), line) {
                bail!("line {line}: the same key as in line {first}");
            } else {
                entries.push((name, line, value));
            }
        }
        for source in merged {
            for entry in source.entries()? {
                if lines.insert(entry.0.clone(), entry.1).is_none() {
                    entries.push(entry.clone());
                }
            }
        }
        Ok(Value::Map(entries))
    }
}

impl Node {
    pub(crate) fn is_null(&self) -> bool {
        matches!(*self.value, Value::Null)
    }

    pub(crate) fn is_mapping(&self) -> bool {
        matches!(*self.value, Value::Map(_))
    }

    /// A scalar; empty if there is no value.
    pub(crate) fn text(&self) -> Result<&str> {
        match &*self.value {
            Value::Null => Ok(""),
            Value::Text(text) if text.contains(char::REPLACEMENT_CHARACTER) => {
                bail!("line {}: not UTF-8; save the file as UTF-8", self.line)
            }
            Value::Text(text) => Ok(text),
            _ => bail!("line {}: expected one value; quote it if it has brackets", self.line),
        }
    }

    /// The items of a list. A single value counts as a list of one.
    pub(crate) fn items(&self) -> &[Self] {
        match &*self.value {
            Value::Null => &[],
            Value::List(items) => items,
            _ => std::slice::from_ref(self),
        }
    }

    /// Each key with its line and its value.
    pub(crate) fn entries(&self) -> Result<&[(String, usize, Self)]> {
        match &*self.value {
            Value::Null => Ok(&[]),
            Value::Map(entries) => Ok(entries),
            _ => bail!("line {}: expected `key: value`, with a space after the colon", self.line),
        }
    }

    /// The value of a key, unless it is missing or empty.
    pub(crate) fn get(&self, key: &str) -> Result<Option<&Self>> {
        let entry = self.entries()?.iter().find(|(name, ..)| name == key);
        Ok(entry.map(|(.., value)| value).filter(|value| !value.is_null()))
    }

    /// The scalar of a key; empty if it is missing.
    pub(crate) fn text_of(&self, key: &str) -> Result<&str> {
        self.get(key)?.map_or(Ok(""), Self::text)
    }

    /// Like [`Self::only`], for a file without secrets: the error names the key and the nearest one.
    pub(crate) fn known_keys(&self, keys: &[&str]) -> Result<()> {
        let unknown = self.entries()?.iter().find(|(name, ..)| !keys.contains(&name.as_str()));
        let Some((name, line, _)) = unknown else { return Ok(()) };
        match proto::text::nearest(name, keys.iter().copied()) {
            Some(nearest) => bail!("line {line}: unknown key {name}; did you mean {nearest}?"),
            None => bail!("line {line}: unknown key {name}; expected {}", keys.join(", ")),
        }
    }

    /// Rejects a mapping that has any other key.
    pub(crate) fn only(&self, keys: &[&str]) -> Result<()> {
        match self.entries()?.iter().find(|(name, ..)| !keys.contains(&name.as_str())) {
            Some((_, line, _)) => bail!("line {line}: unknown key; expected {}", keys.join(", ")),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scalars_stay_as_written() {
        for value in ["0012", "1e5", "0x1F", "true", "+7", "1.50"] {
            assert_eq!(
                parse(&format!("key: {value} # note")).unwrap().text_of("key").unwrap(),
                value
            );
        }
        assert_eq!(parse("key: null").unwrap().text_of("key").unwrap(), "");
    }

    #[test]
    fn own_keys_win_over_merged_ones() {
        let root = parse("a: &a {x: 1, y: 2}\nb:\n  y: 3\n  <<: *a").unwrap();
        let b = root.get("b").unwrap().unwrap();
        assert_eq!(["x", "y"].map(|key| b.text_of(key).unwrap()), ["1", "3"]);
    }

    #[test]
    fn files_are_read_in_the_encodings_of_editors() {
        let text = "\u{feff}key: v\r\n";
        let little: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
        let file = tempfile::NamedTempFile::new().unwrap();
        for bytes in [text.as_bytes(), &little, &big, b"# \xc3\xdc\xc2\xeb\nkey: v"] {
            std::fs::write(&file, bytes).unwrap();
            assert_eq!(read(file.path()).unwrap().text_of("key").unwrap(), "v");
        }
        std::fs::write(&file, b"key: \xe9").unwrap();
        assert!(read(file.path()).unwrap().text_of("key").is_err());
    }

    #[test]
    fn errors_name_the_line_and_quote_nothing() {
        for bad in ["b: @hush", "b: *hush", "a: hush", "b: [hush]", "--- hush", "b: &x [*x]"] {
            let read = parse(&format!("a: 1\n{bad}")).and_then(|root| root.text_of("b").map(drop));
            let error = read.unwrap_err().to_string();
            assert!(error.starts_with("line 2:"), "{bad}: {error}");
            assert!(!error.contains("hush") && !error.contains('@'), "{error}");
        }
    }
}
