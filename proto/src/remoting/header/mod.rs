//! A frame's header, read and written without an allocation for each field.

mod binary;
mod json;

use std::ops::Range;

use bytes::Bytes;

use super::frame::{Fields, Frame, InvalidFrame, RESPONSE, Serialization};

/// Indexed by their number in the binary form.
const LANGUAGES: [&str; 14] = [
    "JAVA", "CPP", "DOTNET", "PYTHON", "DELPHI", "ERLANG", "RUBY", "OTHER", "HTTP", "GO", "PHP",
    "OMS", "RUST", "NODE_JS",
];
const OTHER: u8 = 7;
/// The most that a [`Header`] keeps allocated between frames.
const KEPT_BYTES: usize = 4 << 10;
const KEPT_FIELDS: usize = 32;

/// The header that a connection received last. Its buffers serve the next one.
#[derive(Debug, Default)]
pub struct Header {
    pub serialization: Serialization,
    pub code: i32,
    pub language: &'static str,
    pub version: i32,
    pub opaque: i32,
    pub flag: i32,
    remark: String,
    /// The names and values of the fields.
    text: String,
    /// Ranges of `text`, in the order received. Of a repeated name, the last value counts.
    fields: Vec<(Range<usize>, Range<usize>)>,
}

impl Header {
    /// A field; an empty one counts as absent.
    pub fn field(&self, name: &str) -> Option<&str> {
        let text = self.text.as_bytes();
        let name = name.as_bytes();
        // Most names have one letter, for which a call to memcmp costs more than a loop.
        let is_named =
            |at: &Range<usize>| at.len() == name.len() && text[at.clone()].iter().eq(name);
        let (_, value) = self.fields.iter().rfind(|(name, _)| is_named(name))?;
        Some(&self.text[value.clone()]).filter(|value| !value.is_empty())
    }

    pub fn is_response(&self) -> bool {
        self.flag & RESPONSE != 0
    }

    /// The bytes of all names and values.
    pub fn field_bytes(&self) -> usize {
        self.text.len()
    }

    /// A copy of the fields.
    pub fn to_fields(&self) -> Fields {
        self.pairs().map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    /// The frame with this header.
    pub fn to_frame(&self, body: Bytes) -> Frame {
        let remark = self.remark.clone();
        let fields = self.to_fields();
        Frame { remark, fields, ..self.to_bare_frame(body) }
    }

    /// The same without its remark and fields.
    pub fn to_bare_frame(&self, body: Bytes) -> Frame {
        let Self { serialization, code, version, opaque, flag, .. } = *self;
        let language = self.language.to_owned();
        Frame { serialization, code, language, version, opaque, flag, body, ..Frame::default() }
    }

    pub fn pairs(&self) -> impl DoubleEndedIterator<Item = (&str, &str)> {
        let text = |range: &Range<usize>| &self.text[range.clone()];
        self.fields.iter().map(move |(name, value)| (text(name), text(value)))
    }

    pub(super) fn clear(&mut self) {
        let Self { mut text, mut fields, .. } = std::mem::take(self);
        text.clear();
        text.shrink_to(KEPT_BYTES);
        fields.clear();
        fields.shrink_to(KEPT_FIELDS);
        *self = Self { text, fields, language: language(OTHER.into()), ..Self::default() };
    }

    /// Fills a cleared header.
    pub(super) fn read(&mut self, form: Serialization, bytes: &[u8]) -> Result<(), InvalidFrame> {
        self.serialization = form;
        match form {
            Serialization::Json => json::read(self, bytes),
            Serialization::Binary => binary::read(self, bytes),
        }
    }

    fn push_text(&mut self, text: &str) -> Range<usize> {
        self.text.push_str(text);
        self.text.len() - text.len()..self.text.len()
    }
}

fn language(number: u64) -> &'static str {
    let known = usize::try_from(number).ok().and_then(|number| LANGUAGES.get(number));
    known.unwrap_or(&LANGUAGES[usize::from(OTHER)])
}

/// Appends the header of `frame`, with `fields` in place of its own.
pub(super) fn write(frame: &Frame, fields: &[(&str, &str)], out: &mut Vec<u8>) {
    match frame.serialization {
        Serialization::Json => json::write(frame, fields, out),
        Serialization::Binary => binary::write(frame, fields, out),
    }
}
