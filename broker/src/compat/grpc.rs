//! The gRPC services.

pub use crate::api::{
    admin::{backup::BackupService, guard::Guard, local::LocalAdmin, replicas::ReplicaService},
    grpc::{adapter::GrpcAdapter, sessions::SessionService},
};

#[doc(hidden)]
pub use self::GrpcAdapter as Edge;

pub mod status {
    pub use crate::api::status::{common, for_client, misplaced, no_new_message, of, ok};

    #[doc(hidden)]
    pub use self::for_client as answer;
}
