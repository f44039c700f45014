//! Passes this group's users to the gateway's authorizer.

use gateway_core::Security;
use gateway_core::auth::{self, AuthMode, InvalidSetting};
use proto::ErrorChain;
use proto::users::Record;
use tracing::warn;

use crate::{replica::View, settings::Config, store::data_dir};

/// The user of `auth.initial_user_file`, if that is in use.
pub fn initial_user(config: &Config) -> Result<Option<Record>, InvalidSetting> {
    let path = &config.auth.initial_user_file;
    let is_used = config.auth.mode != AuthMode::Off && !path.as_os_str().is_empty();
    is_used.then(|| auth::read_initial_user(path)).transpose()
}

/// Gives the users in this node's state to its authorizer, now and whenever they change.
pub fn publish_users(view: &View, security: &Security, config: &Config) {
    let authorizer = security.authorizer().cloned();
    let cluster = config.cluster.clone();
    let data_dir = config.data_dir.clone();
    view.on_users(move |records| match &authorizer {
        Some(authorizer) => authorizer.users().set_own(&cluster, records),
        // A replica stores its group's users even if it does not check them.
        None if !records.is_empty() => {
            if let Err(error) = data_dir::make_private(&data_dir) {
                warn!(error = %ErrorChain(&error), "secret keys may be readable by other users of this machine");
            }
        }
        None => {}
    });
}
