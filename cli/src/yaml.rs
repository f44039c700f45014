//! YAML files, which may hold secret keys. Scalars stay as written, so `secretKey: 0012` is no number,
//! and errors name a line without quoting it.

use std::{collections::HashMap, fs::File, io::Read, path::Path, rc::Rc};

use anyhow::{Context, Result, anyhow, bail, ensure};
use yaml_rust2::{
    parser::{Event, Parser},
    scanner::TScalarStyle,
};

/// Bounds recursion, also through aliases. The formats that are read have up to seven levels.
const MAX_DEPTH: usize = 16;
/// The values, and the bytes of text, that all aliases of a file may stand for. A merge copies them,
/// and so does every reader of the file.
const MAX_ALIASED_VALUES: usize = 1_000_000;
const MAX_ALIASED_BYTES: usize = 64 << 20;
/// The text and the values of one file. In memory, a value takes many times its text.
const MAX_FILE_BYTES: usize = 24 << 20;
const MAX_VALUES: usize = 2_000_000;

/// Clones share their contents.
#[derive(Clone)]
pub(crate) struct Node {
    pub(crate) line: usize,
    value: Rc<Value>,
    size: Size,
}

/// The size of a node with its aliases expanded.
#[derive(Clone, Copy, Default)]
struct Size {
    values: usize,
    bytes: usize,
    /// The levels below the node.
    depth: usize,
}

impl Size {
    fn of(value: &Value) -> Self {
        let mut size = Self { values: 1, ..Self::default() };
        match value {
            Value::Null => {}
            Value::Text(text) => size.bytes = text.len(),
            Value::List(items) => {
                for item in items {
                    size.add(item.size);
                }
            }
            Value::Map(entries) => {
                for (key, _, value) in entries {
                    size.add(value.size);
                    size.bytes += key.len();
                }
            }
        }
        size
    }

    fn add(&mut self, child: Self) {
        self.values += child.values;
        self.bytes += child.bytes;
        self.depth = self.depth.max(child.depth + 1);
    }
}

enum Value {
    Null,
    Text(String),
    List(Vec<Node>),
    /// Each key with its line and its value.
    Map(Vec<(String, usize, Node)>),
}

pub(crate) fn read(path: &Path) -> Result<Node> {
    parse(&read_text(File::open(path)?)?)
}

/// Reads a file, up to the limit of its size.
pub(crate) fn read_text(source: impl Read) -> Result<String> {
    let mut bytes = Vec::new();
    source.take(MAX_FILE_BYTES as u64 + 1).read_to_end(&mut bytes)?;
    ensure!(
        bytes.len() <= MAX_FILE_BYTES,
        "it is too large; the limit is {} MiB in a file",
        MAX_FILE_BYTES >> 20
    );
    Ok(crate::text_file::decode(&bytes))
}

pub(crate) fn parse(text: &str) -> Result<Node> {
    match &documents(text)?[..] {
        [] => Ok(Node::new(1, Value::Null)),
        [only] => Ok(only.clone()),
        [_, second, ..] => bail!("line {}: a second YAML document", second.line),
    }
}

/// The documents that are not empty.
pub(crate) fn documents(text: &str) -> Result<Vec<Node>> {
    // The parser takes a NUL for the end of the text.
    ensure!(!text.contains('\0'), "the file has a NUL byte; save it as UTF-8");
    // The scanner can hold everything between two brackets before it yields the first value.
    ensure!(text.matches(',').count() < MAX_VALUES, too_many_values());
    // Files that were joined have a byte-order mark at the start of each.
    let text = text.replace("\n\u{feff}", "\n");
    let text = text.trim_start_matches('\u{feff}');

    let parser = Parser::new_from_str(text);
    let mut loader =
        Loader { parser, anchors: HashMap::new(), aliased: Size::default(), values: 0 };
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
    /// The sum over all aliases so far.
    aliased: Size,
    values: usize,
}

fn too_many_values() -> anyhow::Error {
    anyhow!("too many values; the limit is {MAX_VALUES} in a file")
}

fn too_deep(line: usize) -> anyhow::Error {
    anyhow!("line {line}: nested too deeply; the limit is {MAX_DEPTH} levels, including aliases")
}

impl Loader<'_> {
    fn event(&mut self) -> Result<(Event, usize)> {
        let (event, marker) = self.parser.next_token().map_err(|error| {
            let line = error.marker().line();
            // The scanner reads ahead through brackets, and so reaches its own limit before ours.
            if error.info() == "recursion limit exceeded" {
                return too_deep(line);
            }

            // After a colon comes the offending character.
            let reason = error.info().split(": ").next().unwrap_or_default();
            anyhow!("line {line}: invalid YAML: {reason}")
        })?;
        Ok((event, marker.line()))
    }

    /// `None` at the end of a list or mapping.
    fn node(&mut self, depth: usize) -> Result<Option<Node>> {
        let (event, line) = self.event()?;
        ensure!(depth < MAX_DEPTH, too_deep(line));
        self.values += 1;
        ensure!(self.values <= MAX_VALUES, too_many_values());

        let (value, anchor) = match event {
            Event::Alias(anchor) => return self.alias(anchor, line, depth).map(Some),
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
        let node = Node::new(line, value);
        self.anchors.insert(anchor, node.clone());
        Ok(Some(node))
    }

    /// Checks the limits before anything is copied.
    fn alias(&mut self, anchor: usize, line: usize, depth: usize) -> Result<Node> {
        let node = self.anchors.get(&anchor).cloned();
        let node = node.with_context(|| format!("line {line}: recursive alias"))?;
        ensure!(depth + node.size.depth < MAX_DEPTH, too_deep(line));

        self.aliased.add(node.size);
        ensure!(
            self.aliased.values <= MAX_ALIASED_VALUES,
            "line {line}: aliases expand too far; the limit is {MAX_ALIASED_VALUES} values in a file"
        );
        ensure!(
            self.aliased.bytes <= MAX_ALIASED_BYTES,
            "line {line}: aliases expand too far; the limit is {} MiB of text in a file",
            MAX_ALIASED_BYTES >> 20
        );
        Ok(node)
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
    fn new(line: usize, value: Value) -> Self {
        Self { line, size: Size::of(&value), value: Rc::new(value) }
    }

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

    /// The mapping without its `x-` keys, which only hold anchors, as in Compose files.
    pub(crate) fn without_extensions(&self) -> Result<Self> {
        let mut entries = self.entries()?.to_vec();
        entries.retain(|(key, ..)| !key.starts_with("x-"));
        Ok(Self::new(self.line, Value::Map(entries)))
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

    fn refusal(text: &str) -> String {
        documents(text).err().expect("it is refused").to_string()
    }

    fn lines(count: usize, line: impl Fn(usize) -> String) -> String {
        (1..=count).map(line).collect::<Vec<_>>().join("\n")
    }

    #[test]
    fn a_huge_expansion_is_refused_with_its_limit() {
        let large = lines(5000, |number| format!("  key{number}: 1"));
        let merges = lines(5000, |number| format!("copy{number}: {{<<: *large}}"));
        let merged = format!("large: &large\n{large}\n{merges}");

        let levels = lines(10, |level| {
            format!("a{level}: &a{level} [{}]", format!("*a{}, ", level - 1).repeat(10))
        });
        let bomb = format!("a0: &a0 x\n{levels}");

        for text in [merged, bomb] {
            let error = refusal(&text);
            assert!(error.contains("the limit is 1000000 values"), "{error}");
        }

        let long = format!("a: &a {}\nb: [{}]", "x".repeat(100_000), "*a, ".repeat(1000));
        assert!(refusal(&long).contains("the limit is 64 MiB"));
    }

    #[test]
    fn deep_nesting_is_refused_with_its_limit() {
        let links = lines(50_000, |link| format!("a{link}: &a{link} [*a{}]", link - 1));
        let chain = format!("a0: &a0 x\n{links}");
        let indented = lines(100, |level| format!("{}a:", " ".repeat(level)));

        for text in
            [chain, indented, "[".repeat(50_000), "{a: ".repeat(50_000), "- ".repeat(50_000)]
        {
            let error = refusal(&text);
            assert!(error.contains("the limit is 16 levels"), "{error}");
        }
    }
}
