//! The lite and priority attributes of topics and consumer groups.

use std::collections::{BTreeMap, HashMap};

use gateway_core::{auth::Access, status::remoting::Rejection};
use proto::{
    acl::Actions,
    admin::{LimitedKind, ListAttributesRequest},
    lite::AttributeMap,
    users::Permission,
};

use super::admin;
use crate::call::Call;

/// The attributes of a JSON body as changes. A name without a sign is set, as in an export.
pub(super) fn changes(attributes: Option<BTreeMap<String, String>>) -> Vec<String> {
    let change = |(name, value): (String, String)| match name.chars().next() {
        Some('-') => name,
        Some('+') => format!("{name}={value}"),
        _ => format!("+{name}={value}"),
    };
    attributes.into_iter().flatten().map(change).collect()
}

pub(super) async fn get(
    call: &mut Call,
    kind: LimitedKind,
    name: &str,
) -> Result<AttributeMap, Rejection> {
    let request = ListAttributesRequest { kind: kind.into(), name: name.to_owned() };
    let listed = admin!(call, admin.list_attributes, request).attributes;
    Ok(listed.into_iter().next().unwrap_or_default().values)
}

/// The attributes of those of these topics or consumer groups that the caller may read.
pub(super) async fn all(
    call: &mut Call,
    kind: LimitedKind,
    names: Vec<String>,
) -> Result<HashMap<String, AttributeMap>, Rejection> {
    let may_list = |access: &Access| access.may(&Permission::cluster(Actions::GET));
    if call.caller.access.as_ref().is_none_or(may_list) {
        let all = admin!(call, admin.list_attributes, ListAttributesRequest::default()).attributes;
        return Ok(all
            .into_iter()
            .filter(|attributes| attributes.kind() == kind)
            .map(|attributes| (attributes.name, attributes.values))
            .collect());
    }
    let mut found = HashMap::new();
    for name in names {
        let permission = match kind {
            LimitedKind::Topic => Permission::topic(&name, Actions::GET),
            _ => Permission::group(&name, Actions::GET),
        };
        if call.caller.access.as_ref().is_some_and(|access| access.may(&permission)) {
            found.insert(name.clone(), get(call, kind, &name).await?);
        }
    }
    Ok(found)
}
