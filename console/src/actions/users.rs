//! Changes users and their policies.

use proto::{
    acl,
    users::{
        Account, ChangeUserRequest, ListUsersRequest, Policies, Policy, Resources, Secret,
        UserUpdate, change_user_request::Change,
    },
};

use crate::{
    http::{RequestContext, link},
    locale::{text, tr},
    plan::{Plan, Step},
    problem::Problem,
};

/// A change of the user that the form names, which a dry run has accepted. The arguments of `title`
/// are that name and the form's resource.
async fn plan(ctx: &RequestContext, title: &'static str, change: Change) -> Result<Plan, Problem> {
    let form = &ctx.params;
    let name: String = form.required("name")?;
    let title = text(title, &[&name, &form.text("resource")]);
    let back = link("/users", &[("cluster", form.text("cluster"))]);

    let request = ChangeUserRequest { name, change: Some(change), dry_run: false };
    ctx.api.call(ChangeUserRequest { dry_run: true, ..request.clone() }).await?;

    let mut plan =
        Plan::new(title, back, Step::ChangeUser(request)).detail("Cluster", form.text("cluster"));
    plan.cluster = form.optional("cluster")?;
    Ok(plan)
}

pub(super) async fn fill(ctx: &mut RequestContext) -> Result<(), Problem> {
    if ctx.params.has("edit") {
        let request = ListUsersRequest { name: ctx.params.required("name")? };
        let account = ctx.api.find(request, |mut listed| listed.users.pop()?.account).await?;
        let account = account.ok_or_else(|| Problem::invalid(tr("there is no such user")))?;
        ctx.params.check("super_user", account.super_user);
        ctx.params.check("disabled", account.disabled);
    }
    Ok(())
}

pub(super) async fn put(ctx: &RequestContext) -> Result<Plan, Problem> {
    let form = &ctx.params;
    let super_user = form.changed_flag("super_user");
    let disabled = form.changed_flag("disabled");
    let key = form.raw("password");
    let secret = (!key.is_empty()).then(|| Secret { key: key.to_owned() });

    let plan = if form.has("edit") {
        plan(ctx, "Change user {0}", Change::Update(UserUpdate { secret, super_user, disabled }))
            .await?
    } else if secret.is_some() {
        let account = Account {
            secret,
            super_user: form.has("super_user"),
            disabled: form.has("disabled"),
            policies: Vec::new(),
        };
        plan(ctx, "Create user {0}", Change::Create(account)).await?
    } else {
        return Err(Problem::invalid(tr("password: a value is required")));
    };

    let word = |flag: Option<bool>, on, off| {
        flag.map_or(tr("unchanged"), |flag| if flag { on } else { off })
    };
    Ok(plan
        .detail("Password", if key.is_empty() { tr("unchanged") } else { tr("new") })
        .detail("Type", word(super_user, tr("super user"), tr("normal")))
        .detail("Status", word(disabled, tr("disabled"), tr("enabled"))))
}

pub(super) async fn delete(ctx: &RequestContext) -> Result<Plan, Problem> {
    let plan = plan(ctx, "Delete user {0}", Change::Delete(true)).await?;
    Ok(plan.warning("Its policies are deleted, and its clients are refused at once."))
}

pub(super) async fn put_policy(ctx: &RequestContext) -> Result<Plan, Problem> {
    let form = &ctx.params;
    form.required::<String>("resource")?;
    let policy = |resource| {
        let actions = form.list("actions");
        let source_ips = form.list("sources");
        acl::normalized(&Policy { resource, actions, source_ips, deny: form.has("deny") })
    };
    let policies = form.list("resource").into_iter().map(policy).collect::<Result<Vec<_>, _>>();
    let policies = policies.map_err(Problem::bad_value)?;

    let line = |policy: &Policy| format!("{}: {}", policy.resource, policy.actions.join(", "));
    let lines = Vec::from_iter(policies.iter().map(line)).join("\n");
    let title = "Set the policy on {1} of user {0}";
    Ok(plan(ctx, title, Change::PutPolicies(Policies { policies }))
        .await?
        .detail(if form.has("deny") { "Deny" } else { "Allow" }, lines)
        .detail("Source addresses", form.list("sources").join(", ")))
}

pub(super) async fn delete_policy(ctx: &RequestContext) -> Result<Plan, Problem> {
    let resource: String = ctx.params.required("resource")?;
    let title = "Delete the policy on {1} of user {0}";
    let change = Change::DeletePolicies(Resources { resources: vec![resource] });
    Ok(plan(ctx, title, change).await?.warning("The change applies to connected clients at once."))
}
