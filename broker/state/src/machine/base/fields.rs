//! Declares a layout once, for its encoder and its decoder.
//!
//! [`layout!`] lists the fields of a record in the order of their bytes. The type of each field
//! decides its bytes, through [`Field`]:
//!
//! | type | bytes |
//! |---|---|
//! | integer | big-endian |
//! | `bool` | 0 or 1 |
//! | `String`, name, `Bytes` | a length of 2 bytes, then the content |
//! | `Option` | a flag, then the value if there is one |
//! | `Vec`, `BTreeSet`, `BTreeMap` | a count of 2 bytes, then the items |
//! | tuple, or a type with an [`Encoding`] | its fields |
//!
//! So the type of a field is part of the format. See decision 65.

use std::collections::{BTreeMap, BTreeSet};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use commitlog::position::LogOffset;
use proto::{
    BrokerName, ClientId, ConsumerGroup, MessageId, QueueId, QueueOffset, Timestamp, Topic,
};

use super::codec::{DecodeError, Encoding, Input, count_u16, text};
use super::outcome::TimerId;
use crate::store::TopicId;

/// A value inside a record.
pub(crate) trait Field: Sized {
    /// No value is encoded in fewer bytes. This caps the capacity of a list.
    const MIN_BYTES: usize;

    fn encode_field(&self, out: &mut BytesMut);

    /// `label` names the field in a [`DecodeError`].
    fn decode_field(input: &mut Input, label: &'static str) -> Result<Self, DecodeError>;
}

/// Implements [`Encoding`] for a struct or an enum that is defined in the ordinary way.
///
/// ```text
/// layout! {
///     struct Ack { group, topic, handles }
///
///     fn work(&self) -> usize {
///         self.handles.len()
///     }
/// }
///
/// layout! {
///     enum ResetTo as "reset_to" {
///         0 => Begin,
///         1 => End,
///         2 => Offset(offset),
///     }
/// }
/// ```
///
/// - A missing field or variant does not compile. The field of a tuple struct is called `0`.
/// - A variant is its number in one byte, then its fields. The numbers are persisted.
/// - An error names the field. `field as "label"` gives it another label.
/// - `field with module` uses that module's `encode` and `decode`, in place of [`Field`].
/// - Other methods of [`Encoding`] may follow the fields of a struct.
macro_rules! layout {
    (
        struct $name:ty { $($field:tt $(as $label:literal)? $(with $module:ident)?),* $(,)? }
        $($methods:tt)*
    ) => {
        #[allow(unused_variables, reason = "a record may have no fields")]
        impl $crate::machine::base::Encoding for $name {
            const MIN_BYTES: usize = 0 $(+ layout!(@min_bytes $field $(with $module)?))*;

            fn encode(&self, out: &mut bytes::BytesMut) {
                $(layout!(@encode out, &self.$field $(, with $module)?);)*
            }

            fn decode(
                input: &mut $crate::machine::base::Input,
            ) -> Result<Self, $crate::machine::base::DecodeError> {
                Ok(Self {
                    $($field: layout!(@decode input, $field $(as $label)? $(with $module)?),)*
                })
            }

            $($methods)*
        }
    };
    (
        enum $name:ident as $label:literal {$(
            $number:literal => $variant:ident
                $(($($unnamed:ident $(as $unnamed_label:literal)?),*))?
                $({ $($named:ident $(with $module:ident)?),* })?,
        )*}
    ) => {
        impl $crate::machine::base::Encoding for $name {
            fn encode(&self, out: &mut bytes::BytesMut) {
                match self {$(
                    Self::$variant $(($($unnamed),*))? $({ $($named),* })? => {
                        bytes::BufMut::put_u8(out, $number);
                        $($(layout!(@encode out, $unnamed);)*)?
                        $($(layout!(@encode out, $named $(, with $module)?);)*)?
                    }
                )*}
            }

            fn decode(
                input: &mut $crate::machine::base::Input,
            ) -> Result<Self, $crate::machine::base::DecodeError> {
                match input.u8()? {
                    $($number => Ok(
                        Self::$variant
                        $(($(layout!(@decode input, $unnamed $(as $unnamed_label)?)),*))?
                        $({ $($named: layout!(@decode input, $named $(with $module)?)),* })?
                    ),)*
                    value => Err($crate::machine::base::DecodeError::UnknownValue {
                        field: $label,
                        value,
                    }),
                }
            }
        }
    };

    (@min_bytes $field:tt) => {
        $crate::machine::base::fields::min_bytes(|record: &Self| &record.$field)
    };
    (@min_bytes $field:tt with $module:ident) => { 0 };

    (@encode $out:ident, $value:expr) => {
        $crate::machine::base::Field::encode_field($value, $out)
    };
    (@encode $out:ident, $value:expr, with $module:ident) => { $module::encode($value, $out) };

    // Most commands have these two fields, and errors call them by their full names.
    (@decode $input:ident, group) => { $input.field("consumer group")? };
    (@decode $input:ident, client) => { $input.field("client id")? };
    (@decode $input:ident, $field:tt) => { $input.field(stringify!($field))? };
    (@decode $input:ident, $field:tt as $label:literal) => { $input.field($label)? };
    (@decode $input:ident, $field:tt with $module:ident) => { $module::decode($input)? };
}
pub(crate) use layout;

/// The [`Field::MIN_BYTES`] of the field that the function selects. [`layout!`] knows the names of
/// fields, but not their types.
pub(crate) const fn min_bytes<R, F: Field>(_select: fn(&R) -> &F) -> usize {
    F::MIN_BYTES
}

impl Input {
    pub(crate) fn field<F: Field>(&mut self, label: &'static str) -> Result<F, DecodeError> {
        F::decode_field(self, label)
    }
}

layout!(struct LogOffset { 0 });
layout!(struct QueueId { 0 });
layout!(struct QueueOffset { 0 });
layout!(struct Timestamp { 0 });
layout!(struct TopicId { 0 });
layout!(struct TimerId { due, number });

impl<T: Encoding> Field for T {
    const MIN_BYTES: usize = <T as Encoding>::MIN_BYTES;

    fn encode_field(&self, out: &mut BytesMut) {
        self.encode(out);
    }

    fn decode_field(input: &mut Input, _: &'static str) -> Result<Self, DecodeError> {
        T::decode(input)
    }
}

macro_rules! integer_field {
    ($type:ty, $put:ident, $get:ident) => {
        impl Field for $type {
            const MIN_BYTES: usize = size_of::<Self>();

            fn encode_field(&self, out: &mut BytesMut) {
                out.$put(*self);
            }

            fn decode_field(input: &mut Input, _: &'static str) -> Result<Self, DecodeError> {
                Ok(input.0.$get()?)
            }
        }
    };
}

integer_field!(u32, put_u32, try_get_u32);
integer_field!(u64, put_u64, try_get_u64);
integer_field!(u128, put_u128, try_get_u128);

/// A type with a label of its own ignores the label of its field.
macro_rules! name_field {
    ($type:ty, $own_label:expr) => {
        impl Field for $type {
            const MIN_BYTES: usize = 3;

            fn encode_field(&self, out: &mut BytesMut) {
                text(out, self.as_str());
            }

            fn decode_field(input: &mut Input, label: &'static str) -> Result<Self, DecodeError> {
                const OWN_LABEL: Option<&str> = $own_label;
                input.name(OWN_LABEL.unwrap_or(label))
            }
        }
    };
}

name_field!(BrokerName, None);
name_field!(ClientId, None);
name_field!(ConsumerGroup, None);
name_field!(MessageId, Some("message id"));
name_field!(Topic, Some("topic"));

impl Field for bool {
    const MIN_BYTES: usize = 1;

    fn encode_field(&self, out: &mut BytesMut) {
        out.put_u8((*self).into());
    }

    fn decode_field(input: &mut Input, label: &'static str) -> Result<Self, DecodeError> {
        input.flag(label)
    }
}

impl Field for String {
    const MIN_BYTES: usize = 2;

    fn encode_field(&self, out: &mut BytesMut) {
        text(out, self);
    }

    fn decode_field(input: &mut Input, label: &'static str) -> Result<Self, DecodeError> {
        input.text(label)
    }
}

/// These bytes are copied when they are encoded, so they must not be a message.
impl Field for Bytes {
    const MIN_BYTES: usize = 2;

    fn encode_field(&self, out: &mut BytesMut) {
        out.put_u16(count_u16(self.len()));
        out.put_slice(self);
    }

    fn decode_field(input: &mut Input, _: &'static str) -> Result<Self, DecodeError> {
        let len = input.0.try_get_u16()?;
        input.take(len.into())
    }
}

impl<T: Field> Field for Option<T> {
    const MIN_BYTES: usize = 1;

    fn encode_field(&self, out: &mut BytesMut) {
        self.is_some().encode_field(out);
        if let Some(value) = self {
            value.encode_field(out);
        }
    }

    fn decode_field(input: &mut Input, label: &'static str) -> Result<Self, DecodeError> {
        input.flag(label)?.then(|| input.field(label)).transpose()
    }
}

impl<A: Field, B: Field> Field for (A, B) {
    const MIN_BYTES: usize = A::MIN_BYTES + B::MIN_BYTES;

    fn encode_field(&self, out: &mut BytesMut) {
        self.0.encode_field(out);
        self.1.encode_field(out);
    }

    fn decode_field(input: &mut Input, label: &'static str) -> Result<Self, DecodeError> {
        Ok((input.field(label)?, input.field(label)?))
    }
}

impl<T: Field> Field for Vec<T> {
    const MIN_BYTES: usize = 2;

    fn encode_field(&self, out: &mut BytesMut) {
        out.put_u16(count_u16(self.len()));
        for item in self {
            item.encode_field(out);
        }
    }

    fn decode_field(input: &mut Input, label: &'static str) -> Result<Self, DecodeError> {
        const { assert!(T::MIN_BYTES > 0, "the input must bound the number of items") };
        input.list(T::MIN_BYTES, |input| input.field(label))
    }
}

/// The decoder accepts items in any order, and repeated ones.
impl<T: Field + Ord> Field for BTreeSet<T> {
    const MIN_BYTES: usize = 2;

    fn encode_field(&self, out: &mut BytesMut) {
        out.put_u16(count_u16(self.len()));
        for item in self {
            item.encode_field(out);
        }
    }

    fn decode_field(input: &mut Input, label: &'static str) -> Result<Self, DecodeError> {
        input.field::<Vec<T>>(label).map(Self::from_iter)
    }
}

/// The decoder accepts keys in any order. A repeated key keeps its last value.
impl<K: Field + Ord, V: Field> Field for BTreeMap<K, V> {
    const MIN_BYTES: usize = 2;

    fn encode_field(&self, out: &mut BytesMut) {
        out.put_u16(count_u16(self.len()));
        for (key, value) in self {
            key.encode_field(out);
            value.encode_field(out);
        }
    }

    fn decode_field(input: &mut Input, label: &'static str) -> Result<Self, DecodeError> {
        input.field::<Vec<(K, V)>>(label).map(Self::from_iter)
    }
}

/// A list with a count of one byte, for `with` in a [`layout!`].
pub(crate) mod short_list {
    use bytes::{BufMut, BytesMut};

    use super::Field;
    use crate::machine::base::codec::{DecodeError, Input, count_u8};

    pub(crate) fn encode<T: Field>(items: &[T], out: &mut BytesMut) {
        out.put_u8(count_u8(items.len()));
        for item in items {
            item.encode_field(out);
        }
    }

    pub(crate) fn decode<T: Field>(input: &mut Input) -> Result<Vec<T>, DecodeError> {
        (0..input.u8()?).map(|_| input.field("item")).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, PartialEq)]
    struct Sample {
        group: ConsumerGroup,
        is_ready: bool,
        limit: Option<u32>,
        timers: Vec<TimerId>,
    }

    layout!(struct Sample { is_ready, group, limit as "has limit", timers });

    fn decode(bytes: &'static [u8]) -> Result<Sample, DecodeError> {
        Sample::from_bytes(Bytes::from_static(bytes))
    }

    #[test]
    fn the_layout_decides_the_order_of_the_fields() {
        let group = "g".parse().unwrap();
        let sample = Sample { group, is_ready: true, limit: Some(7), timers: vec![] };
        let bytes = b"\x01\0\x01g\x01\0\0\0\x07\0\0";

        assert_eq!(&sample.to_bytes()[..], bytes);
        assert_eq!(decode(bytes), Ok(sample));
    }

    #[test]
    fn an_error_has_the_label_of_its_field() {
        let unknown = |field| Err(DecodeError::UnknownValue { field, value: 2 });

        assert_eq!(decode(b"\x02"), unknown("is_ready"));
        assert_eq!(decode(b"\x01\0\x01g\x02"), unknown("has limit"));
        assert_eq!(
            decode(b"\x01\0\x01\xff"),
            Err(DecodeError::NotText { field: "consumer group" })
        );
    }

    #[test]
    fn the_minimum_size_is_the_sum_of_the_fields() {
        assert_eq!(<Sample as Encoding>::MIN_BYTES, 7);
        assert_eq!(<TimerId as Encoding>::MIN_BYTES, 16);
        assert_eq!(decode(b"\x01\0\x01g\0\xff\xff"), Err(DecodeError::Short));
    }
}
