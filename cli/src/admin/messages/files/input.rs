//! Reads the messages of a file, in batches and in constant memory.

use std::{
    fs::File,
    io::{self, BufRead, BufReader, BufWriter, Read, Seek, Write},
    path::Path,
};

use anyhow::{Context, Result, anyhow, bail, ensure};
use clap::ValueEnum;
use flate2::read::MultiGzDecoder;
use md5::{Digest, Md5};
use prost::Message as _;
use proto::message_file::{Record, plain_message};
use proto::{Topic, admin::ImportedMessage, import, limits::GRPC_BYTES};
use serde_json::{Map, Value};

use super::pace::BatchSize;

/// JSON writes a control character with six bytes.
const MAX_LINE_BYTES: usize = 2 * GRPC_BYTES;
/// Larger than any body that a broker accepts, and small enough for a request.
const MAX_MESSAGE_BYTES: usize = 20 << 20;
/// A value takes many times its text in memory. A message's properties fit in far fewer.
const MAX_JSON_VALUES: usize = 100_000;
/// The lines from which the format is found.
const EXAMINED_LINES: u64 = 10;
const UTF8_MARK: &[u8] = b"\xef\xbb\xbf";

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Format {
    /// A JSON object on each line, as exportMessages writes.
    Jsonl,
    /// Each line is a body.
    Lines,
}

/// A file that can be read twice. Standard input, a pipe, GZIP and UTF-16 are first converted to a
/// temporary file. `-` is standard input.
pub(super) fn open(path: &Path) -> Result<File> {
    let mut file = if path.as_os_str() == "-" {
        spool(io::stdin().lock())?
    } else {
        let opened = File::open(path)?;
        if opened.metadata()?.is_file() { opened } else { spool(opened)? }
    };
    if first_bytes(&mut file)? == [0x1f, 0x8b] {
        file = spool(MultiGzDecoder::new(BufReader::new(file))).context("decompress it")?;
    }
    match first_bytes(&mut file)?[..] {
        [0xff, 0xfe] => to_utf8(file, u16::from_le_bytes),
        [0xfe, 0xff] => to_utf8(file, u16::from_be_bytes),
        _ => Ok(file),
    }
}

fn first_bytes(file: &mut File) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    file.rewind()?;
    Read::take(&mut *file, 2).read_to_end(&mut bytes)?;
    file.rewind().map(|()| bytes)
}

fn spool(mut source: impl Read) -> Result<File> {
    let mut file = tempfile::tempfile().context("create a temporary file; see TMPDIR")?;
    io::copy(&mut source, &mut file)?;
    Ok(file)
}

fn to_utf8(file: File, unit: fn([u8; 2]) -> u16) -> Result<File> {
    let bytes = file.metadata()?.len();
    ensure!(bytes.is_multiple_of(2), "it begins like UTF-16, but has an odd length");
    let mut source = BufReader::new(file);
    let mut failure = None;
    let units = (0..bytes / 2).map_while(|_| {
        let mut pair = [0; 2];
        failure = source.read_exact(&mut pair).err();
        failure.is_none().then(|| unit(pair))
    });
    let mut out = BufWriter::new(spool(io::empty())?);
    for character in char::decode_utf16(units) {
        write!(out, "{}", character.context("it is not valid UTF-16")?)?;
    }
    failure.map_or(Ok(()), Err)?;
    Ok(out.into_inner()?)
}

/// The format of a file, from its first lines.
pub(super) fn detect(file: &File) -> Result<Format> {
    let mut lines = Lines::new(file)?;
    if !lines.advance()? {
        return Ok(Format::Lines);
    }
    let line = lines.line.trim_ascii();
    if line.starts_with(b"{") {
        check_values(line).with_context(|| format!("line {}", lines.number))?;
    }

    let has_body =
        |object: &Map<_, _>| object.contains_key("body") || object.contains_key("body_base64");
    let doubt = match serde_json::from_slice::<Map<String, Value>>(line) {
        Ok(object) if !has_body(&object) => return check_plain(lines),
        Ok(_) => match Record::parse(line) {
            Ok(_) => return Ok(Format::Jsonl),
            Err(error) => error,
        },
        Err(error) if line.starts_with(b"{") || line.starts_with(b"[{") || line == b"[" => error,
        Err(_) => return check_plain(lines),
    };
    bail!(
        "line {} is not a line of exportMessages ({}); to send each line as a body, give --format \
         lines",
        lines.number,
        reason(&doubt)
    )
}

/// Refuses to take an export below a heading, or lines that end with CR alone, for plain lines.
fn check_plain(mut lines: Lines<'_>) -> Result<Format> {
    const ADVICE: &str = "to send each line as it is, give --format lines";
    let first = lines.number;
    let has_inner_return = lines.line.trim_ascii().contains(&b'\r');
    while lines.number < EXAMINED_LINES && lines.advance()? {
        ensure!(
            !parse(&lines.line).is_ok_and(|record| record.has_body()),
            "line {} is a line of exportMessages, but line {first} is not; {ADVICE}",
            lines.number
        );
    }
    ensure!(!has_inner_return || lines.number > first, "its lines end with CR alone; {ADVICE}");
    Ok(Format::Lines)
}

fn parse(line: &[u8]) -> Result<Record<'static>> {
    check_values(line)?;
    Record::parse(line).map_err(|error| anyhow!(reason(&error)))
}

/// Counts the commas outside of strings.
fn check_values(line: &[u8]) -> Result<()> {
    let mut values = 0;
    let mut is_in_string = false;
    let mut bytes = line.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_in_string = !is_in_string,
            b',' if !is_in_string => values += 1,
            _ => {}
        }
        ensure!(
            values < MAX_JSON_VALUES,
            "it exceeds the limit of 100,000 JSON values; to send each line as a body, give \
             --format lines"
        );
    }
    Ok(())
}

/// Without the line, which is always 1 for the parser.
fn reason(error: &serde_json::Error) -> String {
    error.to_string().replace(" at line 1 column ", " at column ")
}

/// The lines that are not empty, without their ends.
struct Lines<'a> {
    reader: BufReader<&'a File>,
    line: Vec<u8>,
    number: u64,
    empty: u64,
    bytes: u64,
}

impl<'a> Lines<'a> {
    fn new(mut file: &'a File) -> Result<Self> {
        file.rewind()?;
        Ok(Self { reader: BufReader::new(file), line: Vec::new(), number: 0, empty: 0, bytes: 0 })
    }

    /// Returns false at the end.
    fn advance(&mut self) -> Result<bool> {
        loop {
            self.line.clear();
            let mut limited = Read::take(&mut self.reader, MAX_LINE_BYTES as u64);
            let read = limited.read_until(b'\n', &mut self.line)?;
            if read == 0 {
                return Ok(false);
            }
            self.number += 1;
            self.bytes += read as u64;
            ensure!(read < MAX_LINE_BYTES, "line {} is longer than 128 MiB", self.number);
            if self.line.pop_if(|last| *last == b'\n').is_some() {
                self.line.pop_if(|last| *last == b'\r');
            }
            if self.number == 1 && self.line.starts_with(UTF8_MARK) {
                self.line.drain(..UTF8_MARK.len());
            }
            if !self.line.is_empty() {
                return Ok(true);
            }
            self.empty += 1;
        }
    }
}

pub(super) struct Batch {
    pub(super) messages: Vec<ImportedMessage>,
    /// The line of each message.
    pub(super) lines: Vec<u64>,
    /// As `lines 1 to 9`.
    pub(super) place: String,
}

/// The messages of a file, for one topic.
pub(super) struct Input<'a> {
    lines: Lines<'a>,
    topic: &'a Topic,
    format: Format,
    /// Ignores the queues of the records, and uses all of the topic in turn.
    spread: bool,
    /// A hash of the lines so far that have no id. It becomes their id, so that a repeated import is
    /// recognised.
    chain: [u8; 16],
    count: u32,
}

impl<'a> Input<'a> {
    pub(super) fn new(
        file: &'a File,
        topic: &'a Topic,
        format: Format,
        spread: bool,
    ) -> Result<Self> {
        Ok(Self { lines: Lines::new(file)?, topic, format, spread, chain: [0; 16], count: 0 })
    }

    pub(super) fn bytes_read(&self) -> u64 {
        self.lines.bytes
    }

    pub(super) fn empty_lines(&self) -> u64 {
        self.lines.empty
    }

    /// `None` at the end. An error names its line.
    pub(super) fn next_batch(&mut self, size: BatchSize) -> Result<Option<Batch>> {
        let first = self.lines.number + 1;
        let mut messages = Vec::new();
        let mut lines = Vec::new();
        let mut bytes = 0;
        while messages.len() < size.messages && bytes < size.bytes && self.lines.advance()? {
            if self.format == Format::Jsonl && self.lines.line.trim_ascii().is_empty() {
                continue;
            }
            let message = self.message().with_context(|| format!("line {}", self.lines.number))?;
            bytes += message.message.len();
            messages.push(message);
            lines.push(self.lines.number);
        }
        let place = format!("lines {first} to {}", self.lines.number);
        Ok((!messages.is_empty()).then_some(Batch { messages, lines, place }))
    }

    fn message(&mut self) -> Result<ImportedMessage> {
        let mut imported = ImportedMessage::default();
        let message = match self.format {
            Format::Lines => plain_message(self.topic, self.next_id(), &self.lines.line),
            Format::Jsonl => {
                let mut record = parse(&self.lines.line)?;
                imported.broker_name = std::mem::take(&mut record.broker).into_owned();
                imported.queue_id = record.queue.unwrap_or(0);
                let id = if record.id.is_none() { self.next_id() } else { String::new() };
                record.into_message(self.topic, id)?
            }
        };
        import::check(&message).map_err(|why| anyhow!(why))?;
        ensure!(message.encoded_len() <= MAX_MESSAGE_BYTES, "the message is larger than 20 MiB");
        if self.spread {
            imported.broker_name.clear();
            imported.queue_id = self.count;
        }
        self.count = self.count.wrapping_add(1);
        imported.message = message.encode_to_vec().into();
        Ok(imported)
    }

    fn next_id(&mut self) -> String {
        let hash = Md5::new().chain_update(self.chain).chain_update(&self.lines.line);
        self.chain = hash.finalize().into();
        format!("{:032X}", u128::from_be_bytes(self.chain))
    }
}

#[cfg(test)]
mod tests {
    use proto::classic::Message;

    use super::*;

    fn read(bytes: &[u8]) -> Result<Vec<Message>> {
        let saved = tempfile::NamedTempFile::new()?;
        std::fs::write(&saved, bytes)?;
        let file = open(saved.path())?;
        let topic = "t".parse()?;
        let batch = Input::new(&file, &topic, detect(&file)?, false)?.next_batch(BatchSize::MAX)?;
        let messages = batch.into_iter().flat_map(|batch| batch.messages);
        Ok(messages.map(|entry| Message::decode(entry.message).unwrap()).collect())
    }

    #[test]
    fn line_ends_and_encodings_do_not_change_the_messages() {
        let expected = read("{\"body\":\"é\"}\n{\"body_base64\":\"/wA=\"}\n".as_bytes()).unwrap();
        assert_eq!([&expected[0].body[..], &expected[1].body], ["é".as_bytes(), &[0xff, 0]]);
        let saved = "\u{feff}{\"body\":\"é\"}\r\n\r\n{\"body_base64\":\"/wA=\"}";
        assert_eq!(read(saved.as_bytes()).unwrap(), expected);
        let utf16: Vec<_> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(read(&utf16).unwrap(), expected);
    }

    #[test]
    fn equal_lines_get_different_ids_and_json_without_a_body_is_a_body() {
        let messages = read(b"{\"a\":1}\n{\"a\":1}\n").unwrap();
        assert_eq!(&messages[1].body[..], b"{\"a\":1}");
        assert_ne!(messages[0].system_properties, messages[1].system_properties);
    }

    #[test]
    fn a_doubtful_or_invalid_line_is_named() {
        for (text, expected) in [
            ("{\"body\":\"x\",\"from\":\"y\"}", "line 1 is not a line of exportMessages"),
            ("{\"body\":\"x\"}\n{\"body\":\"x\",\"tags\":\"y\"}", "line 2: unknown field `tags`"),
            ("{\"body\":\"x\"}\n{\"body\":\"x", "line 2: EOF"),
            ("# orders\n{\"id\":\"1\",\"queue\":0,\"body\":\"x\"}", "line 2 is a line of"),
            ("one\rtwo\r", "its lines end with CR alone"),
            ("{\"body\":\"x\",\"properties\":{\"TAGS\":\"y\"}}", "line 1: it has a property"),
        ] {
            let error = format!("{:#}", read(text.as_bytes()).unwrap_err());
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
