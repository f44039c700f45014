//! Converts JSON values to the types that a request expects, as fastjson does.

use serde::de::{
    Deserializer, IntoDeserializer, Visitor,
    value::{MapDeserializer, SeqDeserializer},
};
use serde_json::{Error, Value};

pub(in crate::remoting) struct Coerced(pub(in crate::remoting) Value);

/// Whether a key stands for the field with this name. Letter case, `_` and `-` do not count.
pub(in crate::remoting) fn names_match(name: &str, key: &str) -> bool {
    fn letters(text: &str) -> impl Iterator<Item = u8> {
        text.bytes().filter(|byte| !b"_-".contains(byte)).map(|byte| byte.to_ascii_lowercase())
    }
    letters(name).eq(letters(key))
}

/// The field that a key stands for. A boolean may also have the name of its getter.
fn field_of(key: &str, value: &Value, fields: &[&'static str]) -> Option<&'static str> {
    let find = |key| fields.iter().copied().find(|name| names_match(name, key));
    find(key).or_else(|| find(key.strip_prefix("is").filter(|_| value.is_boolean())?))
}

impl Coerced {
    /// The number that a string holds, a whole float as an integer, and 0 for an empty string.
    fn number(self) -> Value {
        let text = match &self.0 {
            Value::String(text) if text.is_empty() => return 0.into(),
            Value::String(text) => text.trim().to_owned(),
            Value::Number(number) if number.is_f64() => number.to_string(),
            _ => return self.0,
        };
        text.strip_suffix(".0").unwrap_or(&text).parse().map_or(self.0, Value::Number)
    }
}

impl IntoDeserializer<'_, Error> for Coerced {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

macro_rules! numbers {
    ($($method:ident)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            self.number().$method(visitor)
        }
    )*};
}

impl<'de> Deserializer<'de> for Coerced {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.0.deserialize_any(visitor)
    }

    numbers! {
        deserialize_i8 deserialize_i16 deserialize_i32 deserialize_i64 deserialize_u8
        deserialize_u16 deserialize_u32 deserialize_u64 deserialize_f32 deserialize_f64
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let text = self.0.as_str().map_or_else(|| self.0.to_string(), str::to_ascii_lowercase);
        match text.as_str() {
            "true" | "1" => visitor.visit_bool(true),
            "false" | "0" => visitor.visit_bool(false),
            _ => self.0.deserialize_bool(visitor),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            Value::Null => visitor.visit_str(""),
            Value::Number(_) | Value::Bool(_) => visitor.visit_string(self.0.to_string()),
            other => other.deserialize_string(visitor),
        }
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_string(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.0.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let items = match self.0 {
            Value::Array(items) => items,
            Value::String(text) if text.is_empty() => Vec::new(),
            only => vec![only],
        };
        let items = items.into_iter().filter(|item| !item.is_null()).map(Coerced);
        SeqDeserializer::new(items).deserialize_any(visitor)
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let Value::Object(members) = self.0 else { return self.0.deserialize_map(visitor) };
        let members = members.into_iter().map(|(key, value)| (Coerced(key.into()), Coerced(value)));
        MapDeserializer::new(members).deserialize_any(visitor)
    }

    /// A field that is null counts as absent. Of several keys for one field, the exact name wins.
    fn deserialize_struct<V: Visitor<'de>>(
        mut self,
        _name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        if let Value::Object(members) = &mut self.0 {
            members.retain(|_, value| !value.is_null());
            let inexact = members.iter().filter(|(key, _)| !fields.contains(&key.as_str()));
            let renamed: Vec<_> = inexact
                .filter_map(|(key, value)| Some((key.clone(), field_of(key, value, fields)?)))
                .collect();
            for (key, field) in renamed {
                let value = members.remove(&key).unwrap_or_default();
                members.entry(field).or_insert(value);
            }
        }
        self.deserialize_map(visitor)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let text = self.0.as_str().map_or_else(|| self.0.to_string(), str::to_owned);
        let value = super::constant(&text, variants).map_or(self.0, Value::from);
        value.deserialize_enum(name, variants, visitor)
    }

    serde::forward_to_deserialize_any! {
        char bytes byte_buf unit unit_struct newtype_struct tuple tuple_struct identifier ignored_any
    }
}
