//! The JSON form of a header.

use std::{borrow::Cow, fmt, ops::Range};

use serde::{
    Deserialize, Deserializer, Serialize, Serializer,
    de::{
        DeserializeSeed, Error as _, IgnoredAny, MapAccess, SeqAccess, Visitor,
        value::{MapAccessDeserializer, SeqAccessDeserializer},
    },
};
use serde_json::Value;

use super::{Frame, Header, InvalidFrame, LANGUAGES, OTHER, language};
use crate::remoting::json::{
    coerce::{Coerced, names_match},
    syntax::standardize,
};

pub(super) fn read(header: &mut Header, bytes: &[u8]) -> Result<(), InvalidFrame> {
    // Clients truncate strings in the middle of a character; Java decodes that leniently too. The
    // strict check comes first because it is several times faster.
    let text = str::from_utf8(bytes).map_or_else(|_| String::from_utf8_lossy(bytes), Cow::from);
    let read = read_standard(header, &text).or_else(|_| {
        header.clear();
        read_standard(header, &standardize(&text))
    });
    read.map_err(|error| InvalidFrame::Json(error.to_string()))
}

fn read_standard(header: &mut Header, text: &str) -> Result<(), serde_json::Error> {
    let mut input = serde_json::Deserializer::from_str(text);
    input.deserialize_map(Members(header))?;
    input.end()
}

#[derive(Clone, Copy)]
enum Member {
    Code,
    Language,
    Version,
    Opaque,
    Flag,
    Remark,
    ExtFields,
    Other,
}

const MEMBERS: [(&str, Member); 8] = [
    ("code", Member::Code),
    ("language", Member::Language),
    ("version", Member::Version),
    ("opaque", Member::Opaque),
    ("flag", Member::Flag),
    ("extFields", Member::ExtFields),
    ("remark", Member::Remark),
    // Listed because Java sends it with every request, and an exact match is the fast one.
    ("serializeTypeCurrentRPC", Member::Other),
];

impl<'de> Deserialize<'de> for Member {
    fn deserialize<D: Deserializer<'de>>(input: D) -> Result<Self, D::Error> {
        input.deserialize_identifier(MemberName)
    }
}

struct MemberName;

impl Visitor<'_> for MemberName {
    type Value = Member;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a member")
    }

    fn visit_str<E>(self, key: &str) -> Result<Member, E> {
        let exact = MEMBERS.iter().find(|(name, _)| *name == key);
        let found = exact.or_else(|| MEMBERS.iter().find(|(name, _)| names_match(name, key)));
        Ok(found.map_or(Member::Other, |(_, member)| *member))
    }
}

/// A number, which may be quoted or null.
fn next_number<'de, A: MapAccess<'de>>(map: &mut A) -> Result<i32, A::Error> {
    let number = Option::deserialize(Coerced(map.next_value()?)).map_err(A::Error::custom)?;
    Ok(number.unwrap_or_default())
}

struct Members<'a>(&'a mut Header);

impl<'de> Visitor<'de> for Members<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a header")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        let header = self.0;
        while let Some(member) = map.next_key()? {
            match member {
                Member::Code => header.code = next_number(&mut map)?,
                Member::Version => header.version = next_number(&mut map)?,
                Member::Opaque => header.opaque = next_number(&mut map)?,
                Member::Flag => header.flag = next_number(&mut map)?,
                Member::Remark => {
                    header.remark = map.next_value::<Option<_>>()?.unwrap_or_default();
                }
                Member::Language => {
                    let range = map.next_value_seed(Text(header))?.unwrap_or_default();
                    let text = &header.text[range];
                    let named = LANGUAGES.into_iter().find(|name| name.eq_ignore_ascii_case(text));
                    header.language =
                        named.unwrap_or_else(|| language(text.parse().unwrap_or(OTHER.into())));
                }
                Member::ExtFields => map.next_value_seed(ExtFields(header))?,
                Member::Other => drop(map.next_value::<IgnoredAny>()?),
            }
        }
        Ok(())
    }
}

struct ExtFields<'a>(&'a mut Header);

impl<'de> DeserializeSeed<'de> for ExtFields<'_> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<(), D::Error> {
        input.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for ExtFields<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a map or null")
    }

    fn visit_unit<E>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(name) = map.next_key_seed(Text(self.0))? {
            let value = map.next_value_seed(Text(self.0))?;
            self.0.fields.extend(name.zip(value));
        }
        Ok(())
    }
}

/// Adds any value but null to the header's text: some clients write numbers and booleans without
/// quotes.
struct Text<'a>(&'a mut Header);

impl Text<'_> {
    fn unquoted(self, value: impl Into<Value>) -> Option<Range<usize>> {
        Some(self.0.push_text(&value.into().to_string()))
    }
}

impl<'de> DeserializeSeed<'de> for Text<'_> {
    type Value = Option<Range<usize>>;

    fn deserialize<D: Deserializer<'de>>(self, input: D) -> Result<Self::Value, D::Error> {
        input.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Text<'_> {
    type Value = Option<Range<usize>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_str<E>(self, text: &str) -> Result<Self::Value, E> {
        Ok(Some(self.0.push_text(text)))
    }

    fn visit_unit<E>(self) -> Result<Self::Value, E> {
        Ok(None)
    }

    fn visit_bool<E>(self, value: bool) -> Result<Self::Value, E> {
        Ok(self.unquoted(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Self::Value, E> {
        Ok(self.unquoted(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Self::Value, E> {
        Ok(self.unquoted(value))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Self::Value, E> {
        Ok(self.unquoted(value))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, list: A) -> Result<Self::Value, A::Error> {
        Ok(self.unquoted(Value::deserialize(SeqAccessDeserializer::new(list))?))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Self::Value, A::Error> {
        Ok(self.unquoted(Value::deserialize(MapAccessDeserializer::new(map))?))
    }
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
    #[serde(serialize_with = "as_map")]
    ext_fields: &'a [(&'a str, &'a str)],
    /// It says nothing new, but typed clients require it.
    #[serde(rename = "serializeTypeCurrentRPC")]
    serialization: &'a str,
}

fn as_map<S: Serializer>(fields: &[(&str, &str)], out: S) -> Result<S::Ok, S::Error> {
    out.collect_map(fields.iter().copied())
}

pub(super) fn write(frame: &Frame, ext_fields: &[(&str, &str)], out: &mut Vec<u8>) {
    let Frame { code, version, opaque, flag, .. } = *frame;
    let language = &*frame.language;
    let remark = &*frame.remark;
    let header =
        Sent { code, language, version, opaque, flag, remark, ext_fields, serialization: "JSON" };
    serde_json::to_writer(out, &header).expect("texts and numbers, into a vector");
}
