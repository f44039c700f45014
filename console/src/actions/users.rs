//! Changes users and their policies.

use proto::{
    acl,
    users::{
        Account, ChangeUserRequest, ListUsersRequest, Policies, Policy, Resources, Secret,
        UserUpdate, change_user_request::Change,
    },
};

use crate::{
    api::Problem,
    http::{Params, RequestContext, link},
    locale::{text, tr},
    plan::{Plan, Step},
};

/// A change of the user that the form names. The arguments of `title` are that name and the
/// form's resource.
fn plan(form: &Params, title: &'static str, change: Change) -> Result<Plan, Problem> {
    let name: String = form.required("name")?;
    acl::check_user_name(&name).map_err(Problem::invalid)?;
    let title = text(title, &[&name, &form.text("resource")]);
    let back = link("/users", &[("cluster", form.text("cluster"))]);
    let step = Step::ChangeUser(ChangeUserRequest { name, change: Some(change) });
    let mut plan = Plan::new(title, back, step).detail("Cluster", form.text("cluster"));
    plan.cluster = form.optional("cluster")?;
    Ok(plan)
}

pub(super) async fn fill(ctx: &mut RequestContext) -> Result<(), Problem> {
    if ctx.params.has("edit") {
        let request = ListUsersRequest { name: ctx.params.required("name")? };
        let account = ctx.api.call(request).await?.users.pop().and_then(|user| user.account);
        let account = account.ok_or_else(|| Problem::invalid(tr("there is no such user")))?;
        ctx.params.check("super_user", account.super_user);
        ctx.params.check("disabled", account.disabled);
    }
    Ok(())
}

pub(super) fn put(form: &Params) -> Result<Plan, Problem> {
    let super_user = form.has("super_user");
    let disabled = form.has("disabled");
    let key = form.raw("password");
    let secret = (!key.is_empty()).then(|| Secret { key: key.to_owned() });
    let plan = if form.has("edit") {
        let update = UserUpdate { secret, super_user: Some(super_user), disabled: Some(disabled) };
        plan(form, "Change user {0}", Change::Update(update))?
    } else if secret.is_some() {
        let account = Account { secret, super_user, disabled, policies: Vec::new() };
        plan(form, "Create user {0}", Change::Create(account))?
    } else {
        return Err(Problem::invalid(tr("password: a value is required")));
    };
    Ok(plan
        .detail("Password", if key.is_empty() { tr("unchanged") } else { tr("new") })
        .detail("Type", if super_user { tr("super user") } else { tr("normal") })
        .detail("Status", if disabled { tr("disabled") } else { tr("enabled") }))
}

pub(super) fn delete(form: &Params) -> Result<Plan, Problem> {
    let plan = plan(form, "Delete user {0}", Change::Delete(true))?;
    Ok(plan.warning("Its policies are deleted, and its clients are refused at once."))
}

pub(super) fn put_policy(form: &Params) -> Result<Plan, Problem> {
    let policy = Policy {
        resource: form.required("resource")?,
        actions: form.list("actions"),
        source_ips: form.list("sources"),
        deny: form.has("deny"),
    };
    let policy = acl::normalized(&policy).map_err(Problem::invalid)?;
    let title = "Set the policy on {1} of user {0}";
    let change = Change::PutPolicies(Policies { policies: vec![policy.clone()] });
    Ok(plan(form, title, change)?
        .detail(if policy.deny { "Deny" } else { "Allow" }, policy.actions.join(", "))
        .detail("Source addresses", policy.source_ips.join(", ")))
}

pub(super) fn delete_policy(form: &Params) -> Result<Plan, Problem> {
    let resource: String = form.required("resource")?;
    let title = "Delete the policy on {1} of user {0}";
    let change = Change::DeletePolicies(Resources { resources: vec![resource] });
    Ok(plan(form, title, change)?.warning("The change applies to connected clients at once."))
}
