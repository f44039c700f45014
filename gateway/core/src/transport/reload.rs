//! Reloads certificates and the cluster secret when their files change, and on SIGHUP.
//!
//! Contents are polled, because Kubernetes swaps a link to a parent directory, which changes neither
//! the file that was opened nor its path.

use std::{
    hash::{DefaultHasher, Hash, Hasher},
    io,
    path::PathBuf,
    time::Duration,
};

use futures::future::BoxFuture;
use proto::ErrorChain;
use tokio::{
    signal::unix::{Signal, SignalKind, signal},
    task::spawn_blocking,
    time::sleep,
};
use tracing::{error, info};

use super::{
    Settings, Transport,
    expiry::{self, Warned},
};
use crate::supervisor;

/// How often the files are read, and the expiry is compared with the wall clock, which may jump.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Reads a server's settings again. It logs its error, which then goes to the supervisor.
type ReloadSettings = Box<dyn Fn() -> BoxFuture<'static, Result<(), String>> + Send + Sync>;

impl Settings {
    fn files(&self) -> impl Iterator<Item = &PathBuf> {
        let certificate = self.certificate.iter().flat_map(|(chain, key)| [chain, key]);
        certificate.chain(&self.ca_file).chain(&self.secret_file)
    }

    /// A hash of the contents of the files. Pipes are left out: they can be read only once.
    pub(super) fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        for path in self.files().filter(|path| path.is_file()) {
            std::fs::read(path).ok().hash(&mut hasher);
        }
        hasher.finish()
    }
}

impl Transport {
    /// A task that reloads on each SIGHUP and when the files change, and warns of certificates that
    /// expire. Each SIGHUP also calls `reload_settings`. From this call on, the signal does not end
    /// the process.
    ///
    /// # Errors
    /// The signal handler cannot be installed.
    pub fn reload_on_hangup(
        &self,
        reload_settings: Option<ReloadSettings>,
    ) -> io::Result<impl Future<Output = ()> + use<>> {
        Ok(self.clone().watch(signal(SignalKind::hangup())?, reload_settings))
    }

    async fn watch(self, mut hangups: Signal, reload_settings: Option<ReloadSettings>) {
        let has_files = self.settings().files().next().is_some();
        let mut warned = Warned::default();
        let mut seen = None;
        let mut refused = None;
        loop {
            self.keys().expiry.warn(&mut warned, expiry::now());
            let is_hangup = tokio::select! {
                Some(()) = hangups.recv() => true,
                () = sleep(CHECK_INTERVAL), if has_files => false,
                else => return,
            };
            let current = self.blocking(|transport| transport.settings().fingerprint()).await;
            // Files that are still being replaced do not match each other.
            let is_settled = seen.replace(current) == Some(current);
            let has_changed = is_settled && current != self.keys().fingerprint;
            if !is_hangup && !has_changed {
                continue;
            }

            let reloaded = self.blocking(Transport::reload).await;
            let reloaded = reloaded.map_err(|error| ErrorChain(&error).to_string());
            if is_hangup {
                // The settings come second, because a new NameServer may need the new CA.
                let settings = match &reload_settings {
                    Some(reload) => reload().await,
                    None => Ok(()),
                };
                let error = match (&reloaded, settings) {
                    (Err(error), _) => Some(format!("the old files stay in use: {error}")),
                    (Ok(()), Err(error)) => {
                        Some(format!("the certificates are reloaded, but {error}"))
                    }
                    (Ok(()), Ok(())) => None,
                };
                supervisor::record_reload(error.as_deref());
            }
            match reloaded {
                Ok(()) => {
                    refused = None;
                    info!("certificates and cluster secret reloaded");
                }
                // Tried again without a log line: a certificate may not be valid yet.
                Err(_) if !is_hangup && refused == Some(current) => continue,
                Err(error) => {
                    refused = Some(current);
                    error!(
                        error = %error,
                        "failed to reload certificates and cluster secret; the old ones stay in use"
                    );
                }
            }
            warned = Warned::default();
        }
    }

    async fn blocking<T: Send + 'static>(&self, read: fn(&Self) -> T) -> T {
        let transport = self.clone();
        spawn_blocking(move || read(&transport)).await.expect("reading files does not panic")
    }
}
