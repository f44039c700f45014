//! The gRPC services.

pub use crate::grpc::{
    admin::LocalAdmin, backup::BackupService, guard::Guard, local::GrpcAdapter,
    replicas::ReplicaService, sessions::SessionService,
};

#[doc(hidden)]
pub use self::GrpcAdapter as Edge;

pub mod status {
    pub use crate::grpc::status::{common, for_client, misplaced, no_new_message, of, ok};

    #[doc(hidden)]
    pub use self::for_client as answer;
}
