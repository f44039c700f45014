//! Client credentials, and RocketMQ's signature over the request time.

use std::fmt;

use base64::{Engine, engine::general_purpose::STANDARD};
use hmac::{Hmac, KeyInit, Mac};
use sha1::Sha1;
use tonic::metadata::{Ascii, MetadataMap, MetadataValue};

use crate::{
    Timestamp, clock, header,
    remoting::{Frame, signature},
};

/// An access key and its secret.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    access_key: String,
    secret_key: String,
    session_token: Option<String>,
}

impl Credentials {
    /// A key pair.
    pub fn new(access_key: impl Into<String>, secret_key: impl Into<String>) -> Self {
        Self { access_key: access_key.into(), secret_key: secret_key.into(), session_token: None }
    }

    /// A temporary key pair comes with a token.
    #[must_use]
    pub fn with_session_token(mut self, token: impl Into<String>) -> Self {
        self.session_token = Some(token.into());
        self
    }

    /// The user's name.
    #[must_use]
    pub fn access_key(&self) -> &str {
        &self.access_key
    }

    /// Signs a gRPC request with the current time. Servers limit the age of a signature, so each
    /// request needs a new one. A non-ASCII key cannot be sent, and the server reports it as
    /// missing.
    pub fn sign(&self, headers: &mut MetadataMap) {
        let time = compact_utc(clock::wall_now());
        let signature = self.signature(&time);
        let authorization = format!(
            "MQv2-HMAC-SHA1 Credential={}, SignedHeaders=x-mq-date-time, Signature={signature}",
            self.access_key
        );
        insert(headers, header::DATE_TIME, &time);
        insert(headers, header::AUTHORIZATION, &authorization);
        if let Some(token) = &self.session_token {
            insert(headers, header::SESSION_TOKEN, token);
        }
    }

    /// Signs a remoting request.
    #[must_use]
    pub fn sign_frame(&self, request: Frame) -> Frame {
        let request = request.with(signature::ACCESS_KEY, &self.access_key);
        let code = STANDARD.encode(self.hmac(&signature::content(&request).concat()));
        request.with(signature::SIGNATURE, code)
    }

    fn signature(&self, text: &str) -> String {
        hex::encode_upper(self.hmac(text.as_bytes()))
    }

    fn hmac(&self, content: &[u8]) -> Vec<u8> {
        let mut mac = Hmac::<Sha1>::new_from_slice(self.secret_key.as_bytes())
            .expect("HMAC takes keys of any length");
        mac.update(content);
        mac.finalize().into_bytes().to_vec()
    }
}

fn insert(headers: &mut MetadataMap, name: &'static str, value: &str) {
    if let Ok(value) = value.parse::<MetadataValue<Ascii>>() {
        headers.insert(name, value);
    }
}

/// `yyyyMMddTHHmmssZ`.
fn compact_utc(now: Timestamp) -> String {
    let time =
        jiff::Timestamp::from_millisecond(now.0.cast_signed()).unwrap_or(jiff::Timestamp::MAX);
    time.strftime("%Y%m%dT%H%M%SZ").to_string()
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Credentials({})", self.access_key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_written_in_utc() {
        assert_eq!(compact_utc(Timestamp(0)), "19700101T000000Z");
        assert_eq!(compact_utc(Timestamp(951_782_400_000)), "20000229T000000Z");
        assert_eq!(compact_utc(Timestamp(1_767_312_245_678)), "20260102T000405Z");
    }

    #[test]
    fn the_signature_is_that_of_rfc_2202() {
        let credentials = Credentials::new("ak", "Jefe");
        let signature = credentials.signature("what do ya want for nothing?");
        assert_eq!(signature, "EFFCDF6AE5EB2FA2D27416D5F184DF9C259A7C79");
    }

    #[test]
    fn secrets_are_not_printed() {
        assert_eq!(format!("{:?}", Credentials::new("ak", "hush")), "Credentials(ak)");
    }
}
