//! The two forms of a frame's header: JSON, and
//!
//! ```text
//! code 2 | language 1 | version 2 | opaque 4 | flag 4 | length 4 | remark | length 4 | fields
//! field: length 2 | name | length 4 | value
//! ```

use std::collections::BTreeMap;

use bytes::{Buf, BufMut};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::frame::{Fields, Frame, InvalidFrame, Serialization};

/// Indexed by their number in the binary form.
const LANGUAGES: [&str; 14] = [
    "JAVA", "CPP", "DOTNET", "PYTHON", "DELPHI", "ERLANG", "RUBY", "OTHER", "HTTP", "GO", "PHP",
    "OMS", "RUST", "NODE_JS",
];
const OTHER: u8 = 7;

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Received {
    code: i32,
    language: Value,
    version: i32,
    opaque: i32,
    flag: i32,
    remark: Option<String>,
    /// Some clients write numbers and booleans without quotes.
    ext_fields: Option<BTreeMap<String, Value>>,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Sent<'a> {
    code: i32,
    language: &'a str,
    version: i32,
    opaque: i32,
    flag: i32,
    #[serde(skip_serializing_if = "str::is_empty")]
    remark: &'a str,
    ext_fields: &'a Fields,
}

fn language(number: u64) -> String {
    let known = usize::try_from(number).ok().and_then(|number| LANGUAGES.get(number));
    (*known.unwrap_or(&LANGUAGES[usize::from(OTHER)])).to_owned()
}

pub(super) fn read_json(bytes: &[u8]) -> Result<Frame, InvalidFrame> {
    // Clients truncate strings in the middle of a character; Java decodes that leniently too.
    let header: Received = serde_json::from_str(&String::from_utf8_lossy(bytes))
        .map_err(|error| InvalidFrame::Json(error.to_string()))?;
    let field = |(name, value)| match value {
        Value::Null => None,
        Value::String(text) => Some((name, text)),
        other => Some((name, other.to_string())),
    };
    Ok(Frame {
        code: header.code,
        language: match header.language {
            Value::String(name) if LANGUAGES.contains(&name.as_str()) => name,
            other => language(other.as_u64().unwrap_or(OTHER.into())),
        },
        version: header.version,
        opaque: header.opaque,
        flag: header.flag,
        remark: header.remark.unwrap_or_default(),
        fields: header.ext_fields.unwrap_or_default().into_iter().filter_map(field).collect(),
        ..Frame::default()
    })
}

pub(super) fn write_json(frame: &Frame, out: &mut Vec<u8>) {
    let Frame { code, version, opaque, flag, .. } = *frame;
    let (language, remark, ext_fields) = (&*frame.language, &*frame.remark, &frame.fields);
    let header = Sent { code, language, version, opaque, flag, remark, ext_fields };
    serde_json::to_writer(out, &header).expect("texts and numbers, into a vector");
}

pub(super) fn read_binary(mut bytes: &[u8]) -> Result<Frame, InvalidFrame> {
    let input = &mut bytes;
    let mut frame = Frame {
        serialization: Serialization::Binary,
        code: input.try_get_i16()?.into(),
        language: language(input.try_get_u8()?.into()),
        version: input.try_get_i16()?.into(),
        opaque: input.try_get_i32()?,
        flag: input.try_get_i32()?,
        remark: text(long(input)?),
        ..Frame::default()
    };
    let fields = &mut long(input)?;
    while !fields.is_empty() {
        let length = fields.try_get_u16()?.into();
        let name = text(take(fields, length)?);
        frame.fields.insert(name, text(long(fields)?));
    }
    Ok(frame)
}

pub(super) fn write_binary(frame: &Frame, out: &mut Vec<u8>) {
    // Codes above 32,767 do not fit; RocketMQ truncates them too.
    out.put_slice(&frame.code.to_be_bytes()[2..]);
    let language = (0..).zip(LANGUAGES).find(|(_, name)| *name == frame.language);
    out.put_u8(language.map_or(OTHER, |(number, _)| number));
    out.put_slice(&frame.version.to_be_bytes()[2..]);
    out.put_i32(frame.opaque);
    out.put_i32(frame.flag);
    put_long(out, frame.remark.as_bytes());
    let mut fields = Vec::new();
    for (name, value) in &frame.fields {
        let Ok(length) = u16::try_from(name.len()) else { continue };
        fields.put_u16(length);
        fields.put_slice(name.as_bytes());
        put_long(&mut fields, value.as_bytes());
    }
    put_long(out, &fields);
}

fn take<'a>(input: &mut &'a [u8], length: usize) -> Result<&'a [u8], InvalidFrame> {
    input.split_off(..length).ok_or(InvalidFrame::Truncated)
}

/// Reads bytes with a four-byte length prefix.
fn long<'a>(input: &mut &'a [u8]) -> Result<&'a [u8], InvalidFrame> {
    let length = input.try_get_u32()? as usize;
    take(input, length)
}

/// A length that does not fit makes the header too large anyway.
fn put_long(out: &mut Vec<u8>, bytes: &[u8]) {
    out.put_u32(u32::try_from(bytes.len()).unwrap_or(u32::MAX));
    out.put_slice(bytes);
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
