//! Released names that have been replaced. Nothing in this repository uses them.

use proto::{BrokerName, admin::admin_server::Admin};
use tokio::sync::watch;

use crate::{
    AdminFanout, AdminSwitch, Directory, RemoteDirectory, admin::NodeAdmin, auth::UserStore,
    directory::RemoteDirectoryConfig, transport::Transport,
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
