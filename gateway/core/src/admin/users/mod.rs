//! `raftmq.users.v1.Users`: reads a user from every broker group of the cluster, and writes the
//! changed record back to all of them.
//!
//! A group accepts a record only if it has none newer than the version that the change is based on.
//! Groups are written in name order, so one of two concurrent changes is retried on top of the
//! other.

mod edit;

use std::collections::{BTreeMap, BTreeSet};

use proto::{
    BrokerName, acl,
    admin::{Error, error::Fate},
    clock,
    users::{
        Account, ChangeUserRequest, ChangeUserResponse, ListUsersRequest, ListUsersResponse,
        ReadRequest, Record, WriteRequest, change_user_request::Change, users_server::Users,
    },
};
use serde_json::Value;
use tonic::{Request, Response, Status};

use super::{
    AdminFanout,
    audit::{self, to_json},
    calls,
    fanout::{caller, rejected},
};
use crate::{
    Caller,
    auth::{Access, Declared},
    status,
};

/// Maximum attempts of a change that conflicts with concurrent ones.
const ATTEMPTS: usize = 16;

/// The user records read from the broker groups of one cluster.
struct ClusterUsers {
    cluster: String,
    /// The newest record of each user.
    records: BTreeMap<String, Record>,
    reached: Vec<BrokerName>,
    /// One error message for each group that was not reached.
    failures: Vec<String>,
}

impl AdminFanout {
    async fn read_users(&self, caller: &Caller, name: &str) -> Result<ClusterUsers, Error> {
        let groups = self.groups(caller).await?;
        let clusters: BTreeSet<String> =
            groups.iter().filter_map(|group| self.cluster_of(group)).collect();
        if clusters.len() > 1 {
            return Err(rejected(format!(
                "users belong to one cluster; choose one of {clusters:?} with -c"
            )));
        }
        let cluster = clusters.into_iter().next().unwrap_or_default();
        let mut found = ClusterUsers {
            cluster,
            records: BTreeMap::new(),
            reached: Vec::new(),
            failures: Vec::new(),
        };
        let mut last_error = None;
        let request = ReadRequest { name: name.to_owned() };
        for (group, response) in self.call_each::<calls::ReadUsers>(caller, groups, request).await {
            match response {
                Ok(response) => {
                    response.records.into_iter().for_each(|record| found.add(record));
                    found.reached.push(group);
                }
                Err(error) => {
                    found.failures.push(error.message.clone());
                    last_error = Some(error);
                }
            }
        }
        last_error.filter(|_| found.reached.is_empty()).map_or(Ok(found), Err)
    }

    /// Returns whether the user was already in the requested state. Without an audit record, it only
    /// checks the change.
    async fn edit_user(
        &self,
        caller: &Caller,
        access: &Access,
        name: &str,
        change: &Change,
        mut audited: Option<&mut audit::Record>,
    ) -> Result<bool, Error> {
        acl::check_user_name(name).map_err(|error| rejected(error.to_string()))?;
        let mut unchanged = true;
        'attempt: for _ in 0..ATTEMPTS {
            let mut found = self.read_users(caller, name).await?;
            // A group that is down may have the user, and one that is new may not have it yet.
            if let Some(known) = access.users().record(&found.cluster, name) {
                found.add(Record::clone(&known));
            }
            let before = found.records.remove(name).unwrap_or_default();
            // After a conflict, this may be the first attempt's own write.
            if let Some(audited) = &mut audited {
                audited.old.get_or_insert_with(|| account_json(before.account.as_ref()));
            }
            let account =
                edit::edited(before.account.as_ref(), change.clone()).map_err(|error| Error {
                    cause: error.cause().into(),
                    ..rejected(format!("user {name}: {error}"))
                })?;
            if name == access.user()
                && !account.as_ref().is_some_and(|account| account.super_user && !account.disabled)
            {
                return Err(rejected(
                    "a super user cannot delete, disable or demote itself".to_owned(),
                ));
            }
            let base_version = before.version;
            let mut record = Record { name: name.to_owned(), version: base_version, account };
            if record.account != before.account {
                record.version = clock::wall_now().0.max(base_version.saturating_add(1));
                unchanged = false;
            }
            let Some(audited) = &mut audited else { return Ok(unchanged) };

            // Each of these leaders has authorized the caller, whose own key may now be changing.
            let node = Caller::this_node(caller.deadline);
            let new = account_json(record.account.as_ref());
            let request = WriteRequest { record: Some(record), base_version };
            for (written, group) in found.reached.iter().enumerate() {
                let response = self.call::<calls::WriteUser>(&node, group, request.clone()).await;
                match response
                    .and_then(|response| response.error.map_or(Ok(response.conflict), Err))
                {
                    Ok(true) => continue 'attempt,
                    Ok(false) => audited.new = Some(new.clone()),
                    Err(error) if written == 0 => return Err(error),
                    Err(error) => found.failures.push(error.message),
                }
            }
            return found.error(Fate::Unknown).map_or(Ok(unchanged), Err);
        }
        let message = format!("user {name} was changed concurrently {ATTEMPTS} times; try again");
        Err(Error { fate: Fate::Unknown.into(), message, ..Default::default() })
    }
}

impl ClusterUsers {
    fn add(&mut self, record: Record) {
        if self.records.get(&record.name).is_none_or(|known| known.version < record.version) {
            self.records.insert(record.name.clone(), record);
        }
    }

    fn error(&self, fate: Fate) -> Option<Error> {
        let message = format!(
            "not every broker group was reached; those that were pass their users on when it is back: {}",
            self.failures.join("; ")
        );
        (!self.failures.is_empty()).then_some(Error {
            fate: fate.into(),
            message,
            ..Default::default()
        })
    }
}

fn account_json(account: Option<&Account>) -> Value {
    account.map_or(Value::Null, |account| to_json("Account", account))
}

fn audit_record(request: &Request<ChangeUserRequest>) -> audit::Record {
    let message = request.get_ref();
    let operation = ChangeUserRequest::OPERATION;
    let action = match message.change {
        Some(Change::Create(_)) => "CreateUser",
        Some(Change::Replace(_)) => "ReplaceUser",
        Some(Change::Update(_)) => "UpdateUser",
        Some(Change::Delete(_)) => "DeleteUser",
        Some(Change::PutPolicies(_)) => "PutPolicies",
        Some(Change::DeletePolicies(_)) => "DeletePolicies",
        None => operation,
    };
    let mut record =
        audit::Record::of(request, operation, action, format!("User:{}", message.name));
    record.request = Some(to_json("ChangeUserRequest", message));
    record
}

/// Enforces access in audit mode too: a user created by an attacker then would outlast that mode.
fn authorized<R: Declared>(request: &Request<R>) -> Result<(Caller, Access), Status> {
    let mut caller = caller(request);
    let off = "auth.mode is off or unset on this node; users need audit or enforce on every node";
    let mut access = caller.access.take().ok_or_else(|| Status::failed_precondition(off))?;
    access.enforce();
    access
        .authorize(R::OPERATION, request.get_ref().permissions())
        .map_err(|denial| status::denied(&denial))?;
    caller.access = Some(access.clone());
    Ok((caller, access))
}

#[tonic::async_trait]
impl Users for AdminFanout {
    async fn change_user(
        &self,
        request: Request<ChangeUserRequest>,
    ) -> Result<Response<ChangeUserResponse>, Status> {
        let (caller, access) = authorized(&request)?;
        let mut audited = (!request.get_ref().dry_run).then(|| audit_record(&request));
        let request = request.into_inner();
        let changed = match &request.change {
            Some(change) => {
                self.edit_user(&caller, &access, &request.name, change, audited.as_mut()).await
            }
            None => Err(rejected("the change is missing".to_owned())),
        };
        let response = ChangeUserResponse { unchanged: changed == Ok(true), error: changed.err() };
        if let Some(audited) = &mut audited {
            audited.end(response.error.as_ref());
        }
        Ok(Response::new(response))
    }

    async fn list_users(
        &self,
        request: Request<ListUsersRequest>,
    ) -> Result<Response<ListUsersResponse>, Status> {
        let (caller, _) = authorized(&request)?;
        let without_secret = |mut record: Record| {
            record.account.as_mut()?.secret = None;
            Some(record)
        };
        Ok(Response::new(match self.read_users(&caller, &request.get_ref().name).await {
            Ok(found) => ListUsersResponse {
                error: found.error(Fate::NotDone),
                users: found.records.into_values().filter_map(without_secret).collect(),
            },
            Err(error) => ListUsersResponse { error: Some(error), users: Vec::new() },
        }))
    }
}
