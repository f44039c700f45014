//! The public, generic handle of the admin fan-out.

use std::{
    fmt,
    marker::PhantomData,
    panic::{RefUnwindSafe, UnwindSafe},
    sync::Arc,
    time::{Duration, Instant},
};

use proto::{
    BrokerName, admin,
    spec::Catalog,
    users::{self, users_server::Users},
};

use super::Fanout;
use crate::{Caller, Directory, delegate::delegate, transport::Transport};

/// Implements `raftmq.admin.v1.Admin` and `raftmq.users.v1.Users` by calling the leaders of the
/// broker groups. It needs no local broker.
pub struct AdminFanout<D> {
    pub(crate) inner: Arc<Fanout>,
    directory: PhantomData<D>,
}

impl<D: Directory> AdminFanout<D> {
    /// Finds leaders in `directory`.
    pub fn new(directory: D) -> Self {
        Self::with_transport(Transport::default(), directory)
    }

    /// Like [`Self::new`], but connects through `transport`.
    pub fn with_transport(transport: Transport, directory: D) -> Self {
        let inner = Arc::new(Fanout::new(transport, Arc::new(directory)));
        Self { inner, directory: PhantomData }
    }

    /// Gives a broker group the consumer group settings and quotas that are newer in the others.
    ///
    /// # Errors
    /// A broker group failed.
    #[doc(hidden)]
    pub async fn copy_settings_to(
        &self,
        group: tonic::Request<BrokerName>,
    ) -> Result<(), admin::Error> {
        self.inner.copy_all_settings(&group).await
    }

    /// The specifications that one broker group stores.
    ///
    /// # Errors
    /// Its leader did not respond in time.
    #[doc(hidden)]
    pub async fn catalog_of(
        &self,
        group: &BrokerName,
        request: admin::ListSpecsRequest,
        timeout: Duration,
    ) -> Result<Catalog, admin::Error> {
        self.inner.catalog(&Caller::this_node(Instant::now() + timeout), group, &request).await
    }
}

impl<D: Directory> Users for AdminFanout<D> {
    delegate! {
        fn change_user(this, request: users::ChangeUserRequest) -> users::ChangeUserResponse {
            this.inner.change_user(request)
        }
        fn list_users(this, request: users::ListUsersRequest) -> users::ListUsersResponse {
            this.inner.list_users(request)
        }
    }
}

// `inner` holds the `D` as a trait object, which hides these auto traits.
impl<D: UnwindSafe> UnwindSafe for AdminFanout<D> {}
impl<D: RefUnwindSafe> RefUnwindSafe for AdminFanout<D> {}

impl<D> fmt::Debug for AdminFanout<D> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("AdminFanout").finish_non_exhaustive()
    }
}
