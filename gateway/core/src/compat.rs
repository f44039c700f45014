//! Released names that have been replaced. Nothing in this repository uses them.

use proto::{BrokerName, admin::admin_server::Admin};
use tokio::sync::watch;

use crate::{
    AdminFanout, AdminSwitch, Config, Directory, Gateway, Local, RemoteDirectory, Security,
    admin::NodeAdmin,
    auth::UserStore,
    directory::{RemoteDirectoryConfig, TopicRoute, TopicUpdate},
    layers::Key,
    remoting::{self, RemotingConfig},
    server_config::{AnySetting, Schema, SettingValues},
    transport::Transport,
};
#[doc(hidden)]
pub use crate::{DialledAuthority as Dialled, LeaderError as Miss, SharedDirectory as Shared};

#[doc(hidden)]
pub use crate::run_blocking as off_thread;

#[doc(hidden)]
pub mod pages {
    pub use crate::http_endpoints::{
        HttpEndpoints as Pages, serve, serve_with_transport as serve_over,
    };
}

#[doc(hidden)]
impl<D: Directory> AdminFanout<D> {
    pub fn over(transport: Transport, directory: D) -> Self {
        Self::with_transport(transport, directory)
    }
}

#[doc(hidden)]
impl<A: Admin, D: Directory> AdminSwitch<A, D> {
    pub fn over(transport: Transport, local: A, directory: D) -> Self {
        Self::with_transport(transport, local, directory)
    }
}

#[doc(hidden)]
impl NodeAdmin {
    pub fn over(transport: Transport) -> Self {
        Self::with_transport(transport)
    }
}

#[doc(hidden)]
impl RemoteDirectory {
    pub fn start_over(transport: Transport, config: RemoteDirectoryConfig) -> Self {
        Self::start_with_transport(transport, config)
    }

    pub fn observe_topics(&self, topics: Vec<TopicRoute>) {
        self.update_topics(TopicUpdate::all(topics));
    }

    pub fn reached(&self) -> watch::Receiver<u64> {
        self.connections()
    }
}

#[doc(hidden)]
impl UserStore {
    pub fn has_heard(&self, group: &BrokerName) -> bool {
        self.has_synced(group)
    }
}

#[doc(hidden)]
impl<L: Local, D: Directory> Gateway<L, D> {
    pub fn start_with(
        security: &Security,
        config: Config,
        _: SettingValues,
        local: L,
        directory: D,
    ) -> Self {
        Self::start_secured(security, config, local, directory)
    }
}

pub(crate) mod keys {
    use crate::{auth::keys as auth, layers::Key, server_config as shared};

    pub const AUTH_KEYS: &[Key] = &[
        auth::MODE,
        auth::SECRET_FILE,
        auth::INITIAL_USER_FILE,
        auth::MAX_CLOCK_SKEW,
        auth::CLIENT_UTC_OFFSETS,
        auth::TRUSTED_PROXIES,
    ];
    pub const OTLP_KEYS: &[Key] = &[shared::OTLP_ENDPOINT, shared::OTLP_INTERVAL];
    pub const ROUTE_KEYS: &[Key] = &[shared::ROUTE_MODE];
    pub const TRACING_KEYS: &[Key] = &[shared::TRACING_FILTER, shared::TRACING_FORMAT];
}

#[doc(hidden)]
impl RemotingConfig {
    pub const KEYS: &[Key] =
        &[remoting::ROUTE_KEY, remoting::ADVERTISE_KEY, remoting::VIP_KEY, remoting::LISTENER_KEY];
}

#[doc(hidden)]
impl Schema {
    /// Each of `own` is placed at the end of its table in `fields`.
    pub fn new(fields: &[&[Key]], own: &[&'static dyn AnySetting]) -> Self {
        let table = |key: &Key| key.name.split_once('.').map(|(table, _)| table);
        let mut keys = fields.concat();
        for setting in own {
            let key = setting.key();
            assert!(keys.iter().all(|known| known.name != key.name), "{} is taken", key.name);
            assert_eq!(setting.check(setting.default()), Ok(()), "the default of {}", key.name);
            let last = keys.iter().rposition(|known| table(known) == table(&key));
            keys.insert(last.map_or(keys.len(), |last| last + 1), key);
        }
        Self { keys, settings: own.to_vec() }
    }
}

/// For the servers' `compat` modules: defines released structs of settings, with conversions from
/// and to the current ones, which have these fields and more.
#[doc(hidden)]
#[macro_export]
macro_rules! released_settings {
    ($($name:ident for $current:ty { $($(#[$attr:meta])* $field:ident: $ty:ty),* $(,)? })*) => {$(
        /// Settings that can be given in code. `--print-config` describes them.
        #[derive(Debug, Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
        #[serde(deny_unknown_fields)]
        pub struct $name {
            $($(#[$attr])* pub $field: $ty,)*
        }

        impl Default for $name {
            fn default() -> Self {
                <$current>::default().into()
            }
        }

        impl From<$current> for $name {
            fn from(current: $current) -> Self {
                Self { $($field: current.$field.into(),)* }
            }
        }

        impl From<$name> for $current {
            fn from(released: $name) -> Self {
                let mut current = Self::default();
                $(current.$field = released.$field.into();)*
                current
            }
        }
    )*};
}
