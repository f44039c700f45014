//! createAcl, updateAcl, deleteAcl, getAcl, listAcl.

use anyhow::Result;
use clap::{Args, ValueEnum};
use proto::{
    acl::{self, InvalidAcl, Pattern},
    users::{Account, Policies, Policy, Resources, change_user_request::Change},
};
use serde::Serialize;

use super::users::{Target, user_name};
use crate::{
    admin::session::Session,
    output::{Report, Rows},
    terminal,
};

/// The user of `User:NAME`, or of a bare name.
fn subject(text: &str) -> Result<String, InvalidAcl> {
    let typed = text.trim().split_once(':').filter(|(of, _)| of.eq_ignore_ascii_case("User"));
    user_name(typed.map_or(text, |(_, name)| name))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
#[value(rename_all = "PascalCase")]
enum Decision {
    Allow,
    Deny,
}

#[derive(Debug, Args)]
pub(crate) struct Put {
    #[command(flatten)]
    target: Target,
    /// User:NAME.
    #[arg(short = 's', long = "subject", value_parser = subject)]
    subject: String,
    /// Comma-separated: *, or Cluster, Namespace, Topic or Group with a name or prefix, such as
    /// Topic:orders or Group:billing*.
    #[arg(short = 'r', long = "resources", required = true, value_delimiter = ',')]
    resources: Vec<Pattern>,
    /// Comma-separated: All, Pub, Sub, Create, Update, Delete, Get, List.
    #[arg(short = 'a', long = "actions", required = true, value_delimiter = ',')]
    actions: Vec<String>,
    /// Only for clients at these addresses, comma-separated: 10.0.0.1, 10.0.0.0/24,
    /// 10.0.0.1-10.0.0.9.
    #[arg(short = 'i', long = "sourceIp", value_delimiter = ',')]
    source_ips: Vec<String>,
    /// A matching Deny wins over every Allow.
    #[arg(short = 'd', long = "decision", ignore_case = true)]
    decision: Decision,
}

impl Put {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let policy = |resource: &Pattern| {
            acl::normalized(&Policy {
                resource: resource.to_string(),
                actions: self.actions.clone(),
                source_ips: self.source_ips.clone(),
                deny: self.decision == Decision::Deny,
            })
        };
        let policies = self.resources.iter().map(policy).collect::<Result<_, _>>()?;
        let users = self.target.users(session).await?;
        let changed =
            users.change(&self.subject, Change::PutPolicies(Policies { policies })).await?;
        // The change is applied; if the listing fails, only the warning is lost.
        if let Ok((_, account)) = users.get(&self.subject).await {
            overridden(&account.policies).for_each(|warning| terminal::warn(&warning));
        }
        Ok(done(&self.subject, if changed { "updated" } else { "unchanged" }))
    }
}

/// A warning for each Allow that a Deny cancels on all of its resources. RocketMQ lets the more
/// specific policy win.
fn overridden(policies: &[Policy]) -> impl Iterator<Item = String> {
    let cancels = |deny: &Policy, allow: &Policy| {
        let covers = match deny.resource.strip_suffix('*') {
            Some(prefix) => allow.resource.starts_with(prefix),
            None => allow.resource == deny.resource,
        };
        let denied = |action| deny.actions.contains(action) || deny.actions == ["All"];
        deny.deny && deny.source_ips.is_empty() && covers && allow.actions.iter().any(denied)
    };
    policies.iter().filter(|policy| !policy.deny).filter_map(move |allow| {
        let deny = policies.iter().find(|deny| cancels(deny, allow))?;
        Some(format!(
            "Deny {} on {} overrides the Allow on {}",
            deny.actions.join(","),
            deny.resource,
            allow.resource
        ))
    })
}

#[derive(Debug, Args)]
pub(crate) struct Delete {
    #[command(flatten)]
    target: Target,
    /// User:NAME.
    #[arg(short = 's', long = "subject", value_parser = subject)]
    subject: String,
    /// Comma-separated, as getAcl shows them [default: all].
    #[arg(short = 'r', long = "resources", value_delimiter = ',')]
    resources: Vec<Pattern>,
}

impl Delete {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let resources = self.resources.iter().map(ToString::to_string).collect();
        let change = Change::DeletePolicies(Resources { resources });
        let changed = self.target.users(session).await?.change(&self.subject, change).await?;
        Ok(done(&self.subject, if changed { "deleted" } else { "absent" }))
    }
}

#[derive(Serialize)]
struct Done<'a> {
    done: &'a str,
    subject: String,
}

fn done(name: &str, outcome: &str) -> Report {
    let text = match outcome {
        "absent" => format!("User:{name} has no such policy"),
        _ => format!("policies of User:{name} {outcome}"),
    };
    Report::new(Done { done: outcome, subject: format!("User:{name}") }).line(text)
}

#[derive(Debug, Args)]
pub(crate) struct Get {
    #[command(flatten)]
    target: Target,
    /// User:NAME.
    #[arg(short = 's', long = "subject", value_parser = subject)]
    subject: String,
}

impl Get {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        Ok(report(&[self.target.users(session).await?.get(&self.subject).await?]))
    }
}

#[derive(Debug, Args)]
pub(crate) struct List {
    #[command(flatten)]
    target: Target,
    /// Only subjects that contain this.
    #[arg(short = 's', long = "subject")]
    subject: Option<String>,
    /// Only resources that contain this.
    #[arg(short = 'r', long = "resource")]
    resource: Option<String>,
}

impl List {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let mut users = self.target.users(session).await?.list("").await?;
        let [subject, resource] = [self.subject, self.resource].map(Option::unwrap_or_default);
        users.retain(|(name, _)| format!("User:{name}").contains(&subject));
        for (_, account) in &mut users {
            account.policies.retain(|policy| policy.resource.contains(&resource));
        }
        Ok(report(&users))
    }
}

fn report(users: &[(String, Account)]) -> Report {
    let (listing, rows) = listing(users);
    Report::new(listing).rows(rows)
}

#[derive(Serialize)]
pub(super) struct Listing<'a> {
    policies: Vec<Listed<'a>>,
}

#[derive(Serialize)]
struct Listed<'a> {
    subject: String,
    resource: &'a str,
    actions: &'a [String],
    source_ips: &'a [String],
    decision: &'static str,
}

/// The policies of these users, for the JSON and as a table.
pub(super) fn listing(users: &[(String, Account)]) -> (Listing<'_>, Rows) {
    let mut rows = Rows::new(["subject", "resource", "actions", "source addresses", "decision"]);
    let mut policies = Vec::new();
    for (name, account) in users {
        for Policy { resource, actions, source_ips, deny } in &account.policies {
            let subject = format!("User:{name}");
            let decision = if *deny { "Deny" } else { "Allow" };
            let sources = if source_ips.is_empty() { "any".into() } else { source_ips.join(",") };
            rows.push(
                [&subject, resource, &actions.join(","), &sources, decision].map(str::to_owned),
            );
            policies.push(Listed { subject, resource, actions, source_ips, decision });
        }
    }
    (Listing { policies }, rows)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_deny_that_covers_an_allow_is_warned_about() {
        let policy = |resource: &str, action: &str, deny| Policy {
            resource: resource.into(),
            actions: vec![action.into()],
            source_ips: Vec::new(),
            deny,
        };
        let warns = |resource, action| {
            let policies = [policy("Topic:or*", "Pub", false), policy(resource, action, true)];
            overridden(&policies).count() == 1
        };
        assert!(warns("*", "All") && warns("Topic:*", "Pub") && warns("Topic:or*", "Pub"));
        assert!(!warns("Topic:*", "Sub") && !warns("Topic:orders", "All"));
        assert!(!warns("Group:*", "All"));
    }
}
