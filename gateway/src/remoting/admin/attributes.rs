//! The lite and priority attributes that tools set with a topic or a consumer group.

use proto::{
    admin::{Attributes, LimitedKind, ListAttributesRequest, PutAttributesRequest},
    lite::{self, GroupAttributes, TopicAttributes},
};

use super::admin;
use crate::{remoting::call::Call, status::remoting::Rejection};

/// Applies the `changes` (`+name=value`, `-name`) that name a lite or priority attribute.
pub(super) async fn edit(
    call: &mut Call,
    kind: LimitedKind,
    name: String,
    mut changes: Vec<String>,
) -> Result<(), Rejection> {
    let known =
        if kind == LimitedKind::Topic { TopicAttributes::NAMES } else { GroupAttributes::NAMES };
    changes.retain(|change| {
        let name = change.trim().trim_start_matches(['+', '-']).split('=').next();
        name.is_some_and(|name| known.contains(&name) || name == "lite.sub.wildcard")
    });
    if changes.is_empty() {
        return Ok(());
    }
    let kind = kind.into();
    let listed =
        admin!(call, admin.list_attributes, ListAttributesRequest { kind, name: name.clone() });
    let mut values = listed.attributes.into_iter().next().unwrap_or_default().values;
    lite::edit(&mut values, changes.iter().map(String::as_str))
        .map_err(|error| Rejection::invalid(error.to_string()))?;
    let attributes = Some(Attributes { kind, name, values, version: 0 });
    admin!(call, admin.put_attributes, PutAttributesRequest { attributes });
    Ok(())
}
