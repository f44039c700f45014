//! Keeps a temporary key in use while its issuer is down.

use std::{sync::Arc, time::Duration};

use futures::FutureExt;
use object_store::{
    CredentialProvider, Result,
    aws::{AwsCredential, AwsCredentialProvider},
};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use crate::error::describe;

/// The library returns a key until 5 minutes before it expires, and then fails unless it gets a new
/// one. The extra minute is for a key that was last asked for earlier.
const REMAINING_LIFETIME: Duration = Duration::from_mins(6);
/// How long a request waits for a renewal if there is a key.
const RENEWAL_WAIT: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct KeptCredentials(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    issuer: AwsCredentialProvider,
    last: Mutex<Option<Kept>>,
}

#[derive(Debug)]
struct Kept {
    key: Arc<AwsCredential>,
    until: Instant,
    /// A renewal is in flight, so other requests use this key at once.
    is_renewing: bool,
    has_warned: bool,
}

impl KeptCredentials {
    pub(super) fn new(issuer: AwsCredentialProvider) -> Self {
        Self(Arc::new(Shared { issuer, last: Mutex::new(None) }))
    }
}

impl Shared {
    async fn renew(self: Arc<Self>) -> Result<Arc<AwsCredential>> {
        let result = self.issuer.get_credential().await;
        let mut last = self.last.lock();
        match (&result, &mut *last) {
            (Ok(key), _) => {
                let until = Instant::now() + REMAINING_LIFETIME;
                let key = Arc::clone(key);
                *last = Some(Kept { key, until, is_renewing: false, has_warned: false });
            }
            (Err(error), Some(kept)) => {
                kept.is_renewing = false;
                if !std::mem::replace(&mut kept.has_warned, true) {
                    let error = describe(error);
                    tracing::warn!(
                        error,
                        "failed to renew the store's key; the current one is used until it expires"
                    );
                }
            }
            (Err(_), None) => {}
        }
        result
    }

    /// The key that is still valid, and whether the caller is the one to renew it.
    fn current(&self) -> Option<(Arc<AwsCredential>, bool)> {
        let mut last = self.last.lock();
        let kept = last.as_mut().filter(|kept| Instant::now() < kept.until)?;
        Some((Arc::clone(&kept.key), !std::mem::replace(&mut kept.is_renewing, true)))
    }
}

#[async_trait::async_trait]
impl CredentialProvider for KeptCredentials {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> Result<Arc<AwsCredential>> {
        let mut renewal = Arc::clone(&self.0).renew().boxed();
        let Some((key, must_renew)) = self.0.current() else { return renewal.await };
        if !must_renew {
            return Ok(key);
        }
        let renewed = match (&mut renewal).now_or_never() {
            // The library had a key, as it nearly always has.
            Some(result) => Some(result),
            // As a task, so that it goes on after the wait.
            None => timeout(RENEWAL_WAIT, tokio::spawn(renewal)).await.ok().and_then(Result::ok),
        };
        Ok(renewed.and_then(Result::ok).unwrap_or(key))
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};

    use super::*;

    /// Issues the keys 0 and 3, fails for 1 and from 4 on, and is slow for 2.
    #[derive(Debug, Default)]
    struct Issuer(AtomicU32);

    #[async_trait::async_trait]
    impl CredentialProvider for Issuer {
        type Credential = AwsCredential;

        async fn get_credential(&self) -> Result<Arc<AwsCredential>> {
            let number = self.0.fetch_add(1, Ordering::Relaxed);
            if number == 2 {
                tokio::time::sleep(10 * RENEWAL_WAIT).await;
            }
            if ![0, 3].contains(&number) {
                return Err(object_store::Error::Generic { store: "STS", source: "down".into() });
            }
            let key_id = number.to_string();
            Ok(Arc::new(AwsCredential { key_id, secret_key: String::new(), token: None }))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_key_is_used_until_it_expires_while_its_issuer_is_down() {
        let credentials = KeptCredentials::new(Arc::new(Issuer::default()));
        let key =
            async || credentials.get_credential().await.map(|credential| credential.key_id.clone());
        for _ in 0..4 {
            assert_eq!(key().await.unwrap(), "0");
        }
        tokio::time::sleep(20 * RENEWAL_WAIT).await;
        assert_eq!(key().await.unwrap(), "3");
        assert_eq!(key().await.unwrap(), "3");
        tokio::time::sleep(REMAINING_LIFETIME).await;
        assert!(key().await.unwrap_err().to_string().contains("down"));
    }
}
