//! The gRPC services.

pub use crate::api::adapter::BrokerAdapter as GrpcAdapter;
pub use crate::api::admin::backup::BackupService;
pub use crate::api::admin::guard::Guard;
pub use crate::api::admin::local::LocalAdmin;
pub use crate::api::admin::replicas::ReplicaService;
pub use crate::api::grpc::sessions::SessionService;

#[doc(hidden)]
pub use self::GrpcAdapter as Edge;

pub mod status {
    use gateway_core::LeaderError;
    use proto::v2;

    use crate::{api, service_compat::error::Error};

    pub use crate::api::status::{common, misplaced, no_new_message, ok};

    #[doc(hidden)]
    pub use self::for_client as answer;

    /// The status for the client. Returns `Err` for errors that the gateway handles.
    pub fn for_client(error: &Error) -> Result<v2::Status, LeaderError> {
        api::status::for_client(&error.clone().into())
    }

    /// Like [`for_client`], but with a status for every error.
    pub fn of(error: &Error) -> v2::Status {
        api::status::of(&error.clone().into())
    }
}
