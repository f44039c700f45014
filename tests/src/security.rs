//! A cluster with users, a cluster secret and certificates, as `mqadmin initSecurity` makes them.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::PathBuf;

use proto::users::{
    Account, ChangeUserRequest, Policy, Secret, change_user_request::Change,
    users_client::UsersClient,
};
use raftmq_client::Credentials;

use crate::cluster::{ClusterBuilder, ELECTION};
use crate::process::run_to_end;
use crate::rpc::Rpc;
use crate::{BrokerGroup, Cluster, binaries, eventually, http, mqadmin};

/// A cluster with access control, and its initial user.
#[derive(Debug)]
pub struct Secured {
    pub cluster: Cluster,
    /// The initial super user.
    pub admin: Credentials,
}

/// The secret key of a user that [`Secured::user`] creates.
#[must_use]
pub fn secret_key(user: &str) -> String {
    format!("secret-of-{user}")
}

/// The credentials of such a user.
#[must_use]
pub fn credentials(user: &str) -> Credentials {
    Credentials::new(user, secret_key(user))
}

impl Secured {
    /// Creates the files, and starts nothing.
    ///
    /// # Panics
    /// When `initSecurity` fails.
    pub async fn lay_out(plan: ClusterBuilder) -> Self {
        let cluster = plan.lay_out().await;
        let dir = cluster.scratch.path().join("keys");
        let host = cluster.access_points()[0].ip();
        let command = format!("initSecurity --dir {} --hosts {host}", dir.display());
        let arguments: Vec<&str> = command.split(' ').collect();
        let program = binaries::program("mqadmin");
        let (status, output) =
            run_to_end(&program, &arguments, cluster.scratch.path(), mqadmin::SOON).await;
        assert!(status.success(), "{output}");
        std::fs::write(dir.join("metrics.token"), http::METRICS_TOKEN).expect("the token");
        let file = std::fs::read_to_string(dir.join("admin.yml")).expect("the first user");
        let key = file.lines().find_map(|line| line.strip_prefix("secretKey: "));
        Self { admin: Credentials::new("admin", key.expect("a secret key")), cluster }
    }

    /// Starts every node in enforce mode with these further settings, and waits for the first user.
    pub async fn start(plan: ClusterBuilder, more: &[&str]) -> Self {
        let secured = Self::lay_out(plan).await;
        let settings = secured.settings("enforce", more);
        for nameserver in &secured.cluster.nameservers {
            nameserver.process().set_extra(settings.clone());
            nameserver.start();
        }
        for group in &secured.cluster.groups {
            secured.start_group(group, &settings).await;
        }
        secured.until_admin_is_known().await;
        secured
    }

    /// Starts a broker group with [`Self::settings`], and waits for its leader.
    pub async fn start_group(&self, group: &BrokerGroup, settings: &[OsString]) {
        for node in &group.nodes {
            node.process().set_extra(settings.to_vec());
            node.sign_as(self.admin.clone());
        }
        group.start();
        group.leader().await;
    }

    /// One of the files that `initSecurity` wrote.
    #[must_use]
    pub fn file(&self, name: &str) -> PathBuf {
        self.cluster.scratch.path().join("keys").join(name)
    }

    /// The arguments of a broker or NameServer in this `auth.mode`, with TLS between nodes.
    #[must_use]
    pub fn settings(&self, mode: &str, more: &[&str]) -> Vec<OsString> {
        let files = [
            ("auth.secret_file", "cluster.secret"),
            ("auth.initial_user_file", "admin.yml"),
            ("tls.certificate_file", "node.pem"),
            ("tls.key_file", "node.key"),
            ("tls.ca_file", "ca.pem"),
        ];
        let files = files.map(|(key, name)| format!("{key}={}", self.file(name).display()));
        let more = more.iter().map(|setting| (*setting).to_owned());
        let all = files.into_iter().chain([format!("auth.mode={mode}")]).chain(more);
        all.flat_map(|setting| ["--set".into(), setting.into()]).collect()
    }

    /// Runs `mqadmin` as the first user, over mutual TLS. Exit code and output.
    pub async fn try_admin(&self, through: SocketAddr, command: &str) -> (i32, String) {
        let files = [
            ("credentials", "admin.yml"),
            ("tls-ca", "ca.pem"),
            ("tls-certificate", "client.pem"),
            ("tls-key", "client.key"),
        ];
        let flags =
            files.map(|(flag, name)| format!("--{flag}-file {}", self.file(name).display()));
        let command = format!("{command} {}", flags.join(" "));
        mqadmin::run(&self.cluster, &through.to_string(), &command, mqadmin::TIMEOUT).await
    }

    /// The same through the first NameServer, for a command that succeeds.
    ///
    /// # Panics
    /// When it fails.
    pub async fn admin(&self, command: &str) -> String {
        let (code, output) = self.try_admin(self.cluster.nameservers[0].address, command).await;
        assert_eq!(code, 0, "{command}: {output}");
        output
    }

    /// Waits until every access point, and through it every broker group, knows the first user.
    pub async fn until_admin_is_known(&self) {
        for address in self.cluster.access_points() {
            eventually("the first user is known", ELECTION, async || {
                match self.try_admin(address, "getUser -u admin").await {
                    (0, _) => Ok(()),
                    (_, output) => Err(output),
                }
            })
            .await;
        }
    }

    /// Creates a user with every action on these resources.
    ///
    /// # Panics
    /// When that fails.
    pub async fn user(&self, name: &str, resources: &[&str]) -> Credentials {
        let policy = |resource: &&str| Policy {
            resource: (*resource).to_owned(),
            actions: vec!["All".to_owned()],
            ..Policy::default()
        };
        let account = Account {
            secret: Some(Secret { key: secret_key(name) }),
            policies: resources.iter().map(policy).collect(),
            ..Account::default()
        };
        let request = ChangeUserRequest {
            name: name.to_owned(),
            change: Some(Change::Replace(account)),
            dry_run: false,
        };
        let rpc = Rpc::new(self.cluster.nameservers[0].address).signing(Some(self.admin.clone()));
        let response = UsersClient::new(rpc.signed_channel()).change_user(request).await;
        assert_eq!(response.expect("a response").into_inner().error, None);
        credentials(name)
    }
}
