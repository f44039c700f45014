//! createUser, updateUser, deleteUser, getUser, listUser.

use std::{convert::Infallible, io, path::PathBuf};

use anyhow::{Context, Result, bail, ensure};
use clap::{ArgGroup, Args, ValueEnum};
use proto::{
    acl,
    users::{
        Account, ChangeUserRequest, ListUsersRequest, ListUsersResponse, Secret, UserUpdate,
        change_user_request::Change, users_client::UsersClient,
    },
};
use raftmq_admin::MAX_RESPONSE_BYTES;
use serde::Serialize;
use tonic::{Code, Response, transport::Channel};

use crate::{
    admin::session::{Session, resolve},
    failure::{CausedFailure, Failure},
    output::{Report, Rows},
    text_file,
};

// Users belong to a cluster, so RocketMQ's flag for a broker selects that broker's cluster.
#[derive(Debug, Args)]
pub(crate) struct Target {
    /// The cluster, if the NameServers know several.
    #[arg(short = 'c', long = "clusterName")]
    cluster: Option<String>,
    /// The whole cluster of this broker, by its name or HOST:PORT.
    #[arg(short = 'b', long = "brokerAddr", alias = "brokerName", conflicts_with = "cluster")]
    broker: Option<String>,
}

impl Target {
    pub(crate) async fn users(&self, session: &Session) -> Result<Users> {
        let Some(broker) = &self.broker else {
            return Ok(Users(session.within(self.cluster.as_deref()).await?));
        };
        let names = resolve::broker_names(session, broker).await?;
        let groups = session.broker_groups().await?;
        let mut named = groups.iter().filter(|group| names.contains(&group.broker_name));
        let cluster =
            &named.next().with_context(|| format!("there is no broker {broker}"))?.cluster;
        ensure!(named.all(|group| group.cluster == *cluster), "-b names several clusters");
        Ok(Users(session.within(Some(cluster)).await?))
    }
}

/// The users of one cluster.
pub(crate) struct Users(pub(crate) Session);

fn accounts(response: ListUsersResponse) -> Result<Vec<(String, Account)>, Failure> {
    Failure::of(response.error)?;
    Ok(response.users.into_iter().filter_map(|user| Some((user.name, user.account?))).collect())
}

fn users_client(channel: Channel) -> UsersClient<Channel> {
    UsersClient::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES)
}

impl Users {
    /// Returns whether anything changed.
    pub(crate) async fn change(&self, name: &str, change: Change) -> Result<bool, Failure> {
        Ok(self.change_with_cause(name, change).await?)
    }

    pub(crate) async fn change_with_cause(
        &self,
        name: &str,
        change: Change,
    ) -> Result<bool, CausedFailure> {
        // The server would refuse it too, but only after a secret key has crossed the network.
        if !self.0.is_private() {
            let why = "the request is not signed: a change of users needs the credentials of a \
                       super user, such as --credentials-file admin.yml";
            return Err(Failure::Rejected(why.to_owned()).into());
        }

        let request =
            ChangeUserRequest { name: name.to_owned(), change: Some(change), dry_run: false };
        let response = self.0.partial(request).await?;
        CausedFailure::of(response.error)?;
        Ok(!response.unchanged)
    }

    /// The user of this name; with an empty name, all.
    pub(crate) async fn list(&self, name: &str) -> Result<Vec<(String, Account)>, Failure> {
        accounts(self.0.partial(ListUsersRequest { name: name.to_owned() }).await?)
    }

    /// All users, or none if `auth.mode` is off, which the service reports as a failed precondition.
    pub(crate) async fn list_if_any(&self) -> Result<Vec<(String, Account)>, Failure> {
        let call =
            self.0.read_service(ListUsersRequest::default(), |channel, request| async move {
                match users_client(channel).list_users(request).await {
                    Err(status) if status.code() == Code::FailedPrecondition => {
                        Ok(Response::new(ListUsersResponse::default()))
                    }
                    listed => listed,
                }
            });
        accounts(call.await?)
    }

    pub(crate) async fn get(&self, name: &str) -> Result<(String, Account), Failure> {
        let missing = || Failure::Rejected(format!("user {name} does not exist"));
        self.list(name).await?.pop().ok_or_else(missing)
    }
}

pub(crate) fn user_name(text: &str) -> Result<String, acl::InvalidAcl> {
    acl::check_user_name(text.trim()).map(|()| text.trim().to_owned())
}

#[derive(Debug, Args)]
#[group(id = "secret", multiple = false)]
struct Password {
    /// The secret key. Other users of this machine can see it; prefer --passwordFile.
    #[arg(short = 'p', long = "password", allow_hyphen_values = true, value_parser = secret)]
    password: Option<Secret>,
    /// File whose only line is the secret key; - is standard input.
    #[arg(long = "passwordFile", alias = "password-file", value_name = "FILE")]
    password_file: Option<PathBuf>,
}

/// Never fails, because clap quotes a value that it refuses. Trimmed, as in RocketMQ.
fn secret(text: &str) -> Result<Secret, Infallible> {
    Ok(Secret { key: text.trim().to_owned() })
}

impl Password {
    fn read(&self) -> Result<Option<Secret>> {
        let given = match &self.password_file {
            None => self.password.clone(),
            Some(path) => {
                let text = if path.as_os_str() == "-" {
                    text_file::read_from(io::stdin())
                } else {
                    text_file::read(path)
                };
                let text = text.with_context(|| format!("read {}", path.display()))?;

                let secret = secret(&text)?;
                let is_valid = text_file::is_one_valid_line(&secret.key);
                ensure!(is_valid, "{} must hold one line of UTF-8 text", path.display());
                Some(secret)
            }
        };
        if given.is_some() {
            acl::check_account(&Account { secret: given.clone(), ..Account::default() })?;
        }
        Ok(given)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "PascalCase")]
enum UserType {
    Normal,
    Super,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum UserStatus {
    Enable,
    Disable,
}

#[derive(Debug, Args)]
pub(crate) struct Create {
    #[command(flatten)]
    target: Target,
    /// The access key.
    #[arg(short = 'u', long = "username", value_parser = user_name)]
    name: String,
    #[command(flatten)]
    password: Password,
    /// Policies do not apply to a super user.
    #[arg(short = 't', long = "userType", ignore_case = true, default_value = "Normal")]
    user_type: UserType,
}

impl Create {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let Some(secret) = self.password.read()? else {
            bail!("a user needs a password: give --passwordFile or -p");
        };
        let super_user = self.user_type == UserType::Super;
        let account = Account { secret: Some(secret), super_user, ..Account::default() };
        let users = self.target.users(session).await?;
        let changed = users.change(&self.name, Change::Create(account)).await?;
        Ok(done(&self.name, if changed { "created" } else { "unchanged" }))
    }
}

#[derive(Debug, Args)]
#[command(group(
    ArgGroup::new("change")
        .required(true)
        .multiple(true)
        .args(["password", "password_file", "user_type", "status"])
))]
pub(crate) struct Update {
    #[command(flatten)]
    target: Target,
    /// The access key.
    #[arg(short = 'u', long = "username", value_parser = user_name)]
    name: String,
    #[command(flatten)]
    password: Password,
    /// Policies do not apply to a super user.
    #[arg(short = 't', long = "userType", ignore_case = true)]
    user_type: Option<UserType>,
    /// Every request of a disabled user is refused.
    #[arg(short = 's', long = "userStatus", ignore_case = true)]
    status: Option<UserStatus>,
}

impl Update {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let update = UserUpdate {
            secret: self.password.read()?,
            super_user: self.user_type.map(|user_type| user_type == UserType::Super),
            disabled: self.status.map(|status| status == UserStatus::Disable),
        };
        let users = self.target.users(session).await?;
        let changed = users.change(&self.name, Change::Update(update)).await?;
        Ok(done(&self.name, if changed { "updated" } else { "unchanged" }))
    }
}

#[derive(Debug, Args)]
pub(crate) struct Delete {
    #[command(flatten)]
    target: Target,
    /// The access key.
    #[arg(short = 'u', long = "username", value_parser = user_name)]
    name: String,
}

impl Delete {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let users = self.target.users(session).await?;
        let changed = users.change(&self.name, Change::Delete(true)).await?;
        Ok(done(&self.name, if changed { "deleted" } else { "absent" }))
    }
}

#[derive(Serialize)]
struct Done<'a> {
    done: &'a str,
    user: &'a str,
}

fn done(name: &str, outcome: &str) -> Report {
    let text = if outcome == "absent" { "does not exist" } else { outcome };
    Report::new(Done { done: outcome, user: name }).line(format!("user {name} {text}"))
}

#[derive(Debug, Args)]
pub(crate) struct Get {
    #[command(flatten)]
    target: Target,
    /// The access key.
    #[arg(short = 'u', long = "username", value_parser = user_name)]
    name: String,
}

#[derive(Serialize)]
struct Shown<'a> {
    user: User<'a>,
}

impl Get {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let account = self.target.users(session).await?.get(&self.name).await?;
        let user = User::of(&account);
        Ok(Report::new(Shown { user }).rows(rows(&[user])))
    }
}

#[derive(Debug, Args)]
pub(crate) struct List {
    #[command(flatten)]
    target: Target,
    /// Only users whose name contains this.
    #[arg(short = 'f', long = "filter")]
    filter: Option<String>,
}

#[derive(Serialize)]
struct Listing<'a> {
    users: &'a [User<'a>],
}

impl List {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let mut users = self.target.users(session).await?.list("").await?;
        users.retain(|(name, _)| name.contains(self.filter.as_deref().unwrap_or_default()));
        let users: Vec<_> = users.iter().map(User::of).collect();
        Ok(Report::new(Listing { users: &users }).rows(rows(&users)))
    }
}

/// The type and the status have RocketMQ's spelling.
#[derive(Clone, Copy, Serialize)]
pub(super) struct User<'a> {
    name: &'a str,
    r#type: &'static str,
    status: &'static str,
    policies: usize,
}

impl<'a> User<'a> {
    pub(super) fn of((name, account): &'a (String, Account)) -> Self {
        let r#type = if account.super_user { "Super" } else { "Normal" };
        let status = if account.disabled { "disable" } else { "enable" };
        Self { name, r#type, status, policies: account.policies.len() }
    }
}

pub(super) fn rows(users: &[User<'_>]) -> Rows {
    let mut rows = Rows::new(["user", "type", "status", "policies"]);
    for user in users {
        rows.push(
            [user.name, user.r#type, user.status, &user.policies.to_string()].map(str::to_owned),
        );
    }
    rows
}
