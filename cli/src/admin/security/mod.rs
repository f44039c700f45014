//! Commands for users, policies and certificates.

pub(super) mod acl;
mod certificates;
pub(super) mod import_acl;
pub(super) mod init_security;
mod plain_acl;
pub(super) mod users;
