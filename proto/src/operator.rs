//! Operator authentication: each admin call carries an HMAC token made from the operators' secret.
//!
//! The token is `TIME.CODE` in the metadata [`TOKEN_HEADER`]: milliseconds since 1970, and the
//! hexadecimal HMAC-SHA256 of that time under the secret. The secret itself is never sent. An
//! intercepted token can be replayed for [`TOKEN_VALIDITY`], so an untrusted network needs TLS or a
//! tunnel.

use std::{fmt, io, path::Path, time::Duration};

use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

use crate::{Timestamp, clock};

/// Request header of an admin call: the HMAC token.
pub const TOKEN_HEADER: &str = "x-raftmq-operator";
/// A token is valid for this long before and after its time, to allow for clock skew.
pub const TOKEN_VALIDITY: Duration = Duration::from_secs(60);
/// A shorter secret could be guessed.
const MIN_SECRET_BYTES: usize = 16;

/// The secret that operators and brokers share.
#[derive(Clone)]
pub struct OperatorSecret(Vec<u8>);

/// Why a secret could not be loaded.
#[derive(Debug, thiserror::Error)]
pub enum SecretError {
    /// It cannot be read.
    #[error(transparent)]
    Unreadable(#[from] io::Error),
    /// It is too short.
    #[error("a secret of {bytes} bytes is too short; the minimum is {MIN_SECRET_BYTES}")]
    Short {
        /// Its length.
        bytes: usize,
    },
}

/// A warning if a secret file starts with a byte-order mark. The mark is not removed, since running
/// nodes may share a secret that includes it.
pub fn byte_order_mark_warning(path: &Path) -> Option<String> {
    // A pipe can be read only once.
    let bytes = path.is_file().then(|| std::fs::read(path))?.ok()?;
    let marks: [&[u8]; 3] = [b"\xef\xbb\xbf", b"\xff\xfe", b"\xfe\xff"];
    marks.iter().any(|mark| bytes.starts_with(mark)).then(|| format!("{} starts with a byte-order mark, which counts as part of the secret: it does not match a copy without one", path.display()))
}

/// Why operator authentication failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum OperatorAuthError {
    /// The token is missing.
    #[error("this request needs the operators' secret: give --secret-file")]
    NoProof,
    /// The token is malformed, or was made with another secret.
    #[error("the operators' secret does not match")]
    OtherSecret,
    /// The token's time is too far in the past or the future.
    #[error("the HMAC token's time is {} s off this node's clock; the limit is {} s", off.as_secs(), TOKEN_VALIDITY.as_secs())]
    OutOfTime {
        /// The difference between the clocks.
        off: Duration,
    },
}

impl OperatorSecret {
    /// # Errors
    /// There are fewer than 16 bytes.
    pub fn new(bytes: impl Into<Vec<u8>>) -> Result<Self, SecretError> {
        let bytes = bytes.into();
        if bytes.len() < MIN_SECRET_BYTES {
            return Err(SecretError::Short { bytes: bytes.len() });
        }
        Ok(Self(bytes))
    }

    /// Reads the secret from a file. Surrounding white space is ignored, since editors add line
    /// feeds.
    ///
    /// # Errors
    /// The file cannot be read, or holds fewer than 16 bytes.
    pub fn read(path: &Path) -> Result<Self, SecretError> {
        Self::new(std::fs::read(path)?.trim_ascii())
    }

    /// Creates a token for this time.
    pub fn token(&self, now: Timestamp) -> String {
        let time = now.0.to_string();
        let mac = self.mac(&time).finalize().into_bytes();
        format!("{time}.{}", hex::encode(mac))
    }

    /// # Errors
    /// The token is missing, made with another secret, or outside its validity period.
    pub fn check(&self, token: Option<&str>, now: Timestamp) -> Result<(), OperatorAuthError> {
        let (time, mac) =
            token.ok_or(OperatorAuthError::NoProof)?.split_once('.').unwrap_or_default();
        let mac = hex::decode(mac).map_err(|_not_hex| OperatorAuthError::OtherSecret)?;
        // Verify in constant time, and before trusting the timestamp.
        self.mac(time).verify_slice(&mac).map_err(|_other| OperatorAuthError::OtherSecret)?;
        let made: u64 = time.parse().map_err(|_no_number| OperatorAuthError::OtherSecret)?;
        let off = Duration::from_millis(now.0.abs_diff(made));
        if off > TOKEN_VALIDITY { Err(OperatorAuthError::OutOfTime { off }) } else { Ok(()) }
    }

    /// Calls [`Self::check`] with the current time.
    ///
    /// # Errors
    /// As [`Self::check`].
    pub fn check_now(&self, token: Option<&str>) -> Result<(), OperatorAuthError> {
        self.check(token, clock::wall_now())
    }

    fn mac(&self, time: &str) -> Hmac<Sha256> {
        let mut mac = Hmac::<Sha256>::new_from_slice(&self.0).expect("any length will do");
        mac.update(b"raftmq operator ");
        mac.update(time.as_bytes());
        mac
    }
}

impl fmt::Debug for OperatorSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OperatorSecret(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Timestamp = Timestamp(1_700_000_000_000);

    fn secret(text: &str) -> OperatorSecret {
        OperatorSecret::new(text).expect("long enough")
    }

    #[test]
    fn a_proof_holds_for_its_secret_and_its_time() {
        let ours = secret("sixteen bytes or more");
        let theirs = secret("sixteen other bytes");
        let token = ours.token(NOW);
        let check = |secret: &OperatorSecret, ms: u64| secret.check(Some(&token), Timestamp(ms));
        assert_eq!(check(&ours, NOW.0), Ok(()));
        assert_eq!(check(&ours, NOW.0 + 60_000), Ok(()));
        assert_eq!(check(&theirs, NOW.0), Err(OperatorAuthError::OtherSecret));
        let off = Duration::from_millis(60_001);
        assert_eq!(check(&ours, NOW.0 + 60_001), Err(OperatorAuthError::OutOfTime { off }));
        assert_eq!(check(&ours, NOW.0 - 60_001), Err(OperatorAuthError::OutOfTime { off }));
        assert_eq!(ours.check(None, NOW), Err(OperatorAuthError::NoProof));
    }

    #[test]
    fn what_is_no_proof_is_refused() {
        let ours = secret("sixteen bytes or more");
        let token = ours.token(NOW);
        let later = token.replacen("17", "18", 1);
        let cut = &token[..token.len() - 1];
        let long = format!("{token}00");
        for bad in ["", ".", "1700000000000.", "x.00", "1.é", later.as_str(), cut, long.as_str()] {
            assert_eq!(ours.check(Some(bad), NOW), Err(OperatorAuthError::OtherSecret), "{bad}");
        }
    }

    #[test]
    fn a_secret_is_not_short_and_not_shown() {
        assert!(matches!(OperatorSecret::new("short"), Err(SecretError::Short { bytes: 5 })));
        assert_eq!(format!("{:?}", secret("sixteen bytes or more")), "OperatorSecret(..)");
    }
}
