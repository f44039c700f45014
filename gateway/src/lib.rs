//! The access point that brokers and NameServers share: any of them serves any client.
//!
//! This crate only lists the public paths. The code is in two crates that are no interface:
//! `gateway-core`, whose overview follows a request through the modules, and `gateway-remoting`,
//! the adapter for the classic protocol.

/// The adapter for RocketMQ's classic remoting protocol. See `docs/remoting.md`.
pub mod remoting {
    pub use gateway_core::remoting::{
        ADVERTISE_KEY, Compression, ROUTE_KEY, RemotingConfig, RemotingRoute, VIP_KEY, decompress,
        gunzip,
    };
    pub use gateway_remoting::Remoting;
}

/// Items that only RaftMQ's own crates use. They are no interface, and change with any release.
#[doc(hidden)]
pub mod internal {
    pub use gateway_core::internal::*;
    pub use gateway_remoting::{PullService, measure_requests};
}

pub use gateway_core::{
    AdminFanout, AdminSwitch, Admission, CLIENTS_MAX, Caller, Config, DEADLINE_MAX,
    DialledAuthority, Directory, Gateway, GroupView, HOLD, Hops, Io, LeaderError, Local, LogLevel,
    MemberView, NO_DEADLINE, NoLocal, OfficialAdmin, Protected, PullStream, ReadIndexClient,
    ReceiveStream, RemoteDirectory, RouteMode, Security, SecurityConfig, SecurityError,
    SharedDirectory, TlsConfig, TopicRoute, UnknownRouteMode, admin, auth, capacity,
    declare_settings, directory, exit_on_panic, fifo_queue, http_endpoints,
    is_administrative_change, layers, listener, local, logging, otlp, run_blocking, server,
    server_config, settings, status, transport,
};
#[doc(hidden)]
pub use gateway_core::{Dialled, Miss, Shared, off_thread, pages, released_settings};
