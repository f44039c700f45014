//! Changes the log level of this process at run time.
//!
//! The level applies to our own crates; libraries keep the level from `tracing.filter`. It lasts
//! until the next change or the end of the process.

use std::{fmt, sync::Arc};

use parking_lot::Mutex;
use proto::v2::{ChangeLogLevelRequest, ChangeLogLevelResponse, change_log_level_request::Level};
use tonic::Status;
use tracing::info;

/// The crates that the level applies to. A filter matches by prefix, so `broker` covers
/// `broker_state` too.
pub(super) const OWN_CRATES: [&str; 7] =
    ["broker", "cli", "commitlog", "gateway", "namesrv", "proto", "raft"];

/// Replaces the process's log filter with the given directives.
type Reload = dyn Fn(&str) -> Result<(), String> + Send + Sync;

/// A handle that changes the log level of the process. The default handle refuses changes.
#[derive(Clone, Default)]
pub struct LogLevel {
    configured: String,
    current: Arc<Mutex<String>>,
    reload: Option<Arc<Reload>>,
}

impl LogLevel {
    /// `reload` takes filter directives in the form of the setting `tracing.filter`, whose value is
    /// `configured`.
    pub fn new(
        configured: &str,
        reload: impl Fn(&str) -> Result<(), String> + Send + Sync + 'static,
    ) -> Self {
        let current = Arc::new(Mutex::new(configured.to_owned()));
        Self { configured: configured.to_owned(), current, reload: Some(Arc::new(reload)) }
    }

    /// The directives in effect.
    pub(crate) fn filter(&self) -> String {
        self.current.lock().clone()
    }

    /// Handles the `ChangeLogLevel` RPC.
    pub(crate) fn handle(
        &self,
        request: ChangeLogLevelRequest,
    ) -> Result<ChangeLogLevelResponse, Status> {
        let number = request.level;
        let level = Level::try_from(number)
            .map_err(|_| Status::invalid_argument(format!("there is no log level {number}")))?;
        self.change(level)?;
        info!(to = name(level), "log level changed");
        let remark = format!("log level set to {}", name(level));
        Ok(ChangeLogLevelResponse { remark })
    }

    fn change(&self, level: Level) -> Result<(), Status> {
        let Some(reload) = &self.reload else {
            return Err(Status::failed_precondition("the log level of this process is fixed"));
        };
        let mut current = self.current.lock();
        let filter = directives(&self.configured, name(level));
        reload(&filter).map_err(Status::internal)?;
        *current = filter;
        Ok(())
    }

    /// Turns off the events of a library for the rest of the process. Those of its modules that
    /// `tracing.filter` names stay on.
    pub fn mute_library(&self, library: &str) {
        let Some(reload) = &self.reload else { return };
        let filter = format!("{},{library}=off", self.filter());

        if let Err(reason) = reload(filter.trim_start_matches(',')) {
            info!(reason, library, "failed to turn off the log of a library");
        }
    }
}

impl fmt::Debug for LogLevel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogLevel").field("configured", &self.configured).finish_non_exhaustive()
    }
}

fn name(level: Level) -> &'static str {
    match level {
        Level::Trace => "trace",
        Level::Debug => "debug",
        Level::Info => "info",
        Level::Warn => "warn",
        Level::Error => "error",
    }
}

/// The configured directives, followed by `level` for our crates: the last directive for a module
/// wins.
fn directives(configured: &str, level: &str) -> String {
    let ours = OWN_CRATES.map(|name| format!("{name}={level}")).join(",");
    match configured {
        "" => ours,
        configured => format!("{configured},{ours}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(level: i32) -> ChangeLogLevelRequest {
        ChangeLogLevelRequest { level }
    }

    #[test]
    fn each_level_is_ours_and_libraries_keep_theirs() {
        let seen = Arc::new(Mutex::new(Vec::new()));
        let recorded = Arc::clone(&seen);
        let level = LogLevel::new("info,openraft=error", move |directives| {
            recorded.lock().push(directives.to_owned());
            Ok(())
        });
        let response = level.handle(request(Level::Debug.into())).unwrap();
        assert!(response.remark.contains("debug"));
        let seen = seen.lock();
        assert!(seen[0].starts_with("info,openraft=error,"), "{seen:?}");
        assert!(seen[0].contains("broker=debug") && seen[0].contains("namesrv=debug"));
    }

    #[test]
    fn what_cannot_be_is_refused() {
        let fixed = LogLevel::default();
        let refused = fixed.handle(request(Level::Info.into())).unwrap_err();
        assert_eq!(refused.code(), tonic::Code::FailedPrecondition);
        let level = LogLevel::new("", |_| Ok(()));
        let refused = level.handle(request(99)).unwrap_err();
        assert_eq!(refused.code(), tonic::Code::InvalidArgument);
    }
}
