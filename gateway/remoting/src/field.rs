//! Parses one field of a request's header, with errors that name the field.

use std::{fmt::Display, str::FromStr};

use gateway_core::status::remoting::Rejection;

#[derive(Clone, Copy)]
pub(super) struct Field<'a> {
    pub(super) name: &'a str,
    pub(super) value: Option<&'a str>,
}

impl Field<'_> {
    pub(super) fn optional<T: FromStr<Err: Display>>(self) -> Result<Option<T>, Rejection> {
        let Self { name, value } = self;
        let invalid =
            |text, why| Rejection::invalid(format!("the field {name} is invalid: {text:?}: {why}"));
        value.map(|text| text.parse().map_err(|why| invalid(text, why))).transpose()
    }

    pub(super) fn required<T: FromStr<Err: Display>>(self) -> Result<T, Rejection> {
        self.optional()?
            .ok_or_else(|| Rejection::invalid(format!("the field {} is missing", self.name)))
    }

    /// Fails if the field is set. For fields that have no equivalent here.
    pub(super) fn refuse(self) -> Result<(), Rejection> {
        let Self { name, value } = self;
        match value.unwrap_or_default().trim() {
            "" => Ok(()),
            _ => Err(Rejection::invalid(format!("the field {name} is not supported by RaftMQ"))),
        }
    }
}
