//! Creates, lists and deletes consumer groups.

use std::collections::{BTreeMap, HashMap};

use gateway_core::{auth::Declared as _, status::remoting::Rejection};
use proto::{
    ConsumerGroup,
    acl::Actions,
    admin::{
        AlterSpecRequest, ChangeRequest, GroupConfig, GroupOptions, GroupSpec, LimitedKind,
        ListGroupOptionsRequest, ListGroupsRequest, ListSpecsRequest, PutGroupOptionsRequest,
        change_request::Change,
    },
    lite::AttributeMap,
    remoting::{self, json::constant},
    spec::StoredGroup,
    users::Permission,
};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::{
    ADMIN_TIMEOUT, admin, alter_all, attributes, data_version, deletion_list,
    group_config::{SubscriptionGroupConfig, to_json},
};
use crate::call::{Call, Outcome, json, success};

const PUT: &str = "UpdateAndCreateSubscriptionGroup";
const DELETE_LIST: &str = "DeleteSubscriptionGroupList";

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct GroupList {
    group_config_list: Vec<Map<String, Value>>,
}

pub(crate) async fn put(call: &mut Call) -> Outcome {
    call.authorize(PUT, [])?;
    put_all(call, vec![SubscriptionGroupConfig::from_members(call.body()?)?]).await
}

pub(crate) async fn put_list(call: &mut Call) -> Outcome {
    call.authorize(PUT, [])?;
    let configs = call.body::<GroupList>()?.group_config_list.into_iter();
    put_all(call, configs.map(SubscriptionGroupConfig::from_members).collect::<Result<_, _>>()?)
        .await
}

/// Creates or updates consumer groups in every broker group of the cluster. Nothing is changed if
/// one of them has a field that cannot be honoured.
async fn put_all(call: &mut Call, groups: Vec<SubscriptionGroupConfig>) -> Outcome {
    let put = |config: &SubscriptionGroupConfig| {
        Permission::group(config.group(), Actions::CREATE.or(Actions::UPDATE))
    };
    call.authorize(PUT, groups.iter().map(put))?;
    let mut list = ListSpecsRequest::default();
    match &groups[..] {
        [only] => list.group = only.group().parse::<ConsumerGroup>()?.to_string(),
        _ => list.all_groups = true,
    }
    let known = admin!(call, admin.list_specs, list).groups;
    let known: HashMap<_, _> = known.iter().map(|config| (config.group.as_str(), config)).collect();
    let mut changes = Vec::new();
    for group in groups {
        let defaults = StoredGroup::new(group.group()).spec();
        let before = known.get(group.group()).copied().unwrap_or(&defaults);
        changes.push(group.parse(before)?.into());
    }
    alter_all(call, changes).await?;
    Ok(success())
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct RequestMode {
    topic: String,
    consumer_group: String,
    #[serde(default)]
    mode: String,
}

/// `setConsumeMode`, in every broker group of the cluster.
pub(crate) async fn set_request_mode(call: &mut Call) -> Outcome {
    call.authorize("SetMessageRequestMode", [])?;
    let request: RequestMode = call.body()?;
    let group: ConsumerGroup = request.consumer_group.parse()?;
    let topic = remoting::topic(&request.topic)?;
    if remoting::retrying_group(&topic).is_some() {
        return Err(Rejection::forbidden("a retry topic is always pulled"));
    }
    let mode = constant(&request.mode, &["PULL", "POP"]);
    let mode = mode.ok_or_else(|| Rejection::invalid("the mode must be PULL or POP"))?;

    let mut change = GroupSpec { group: group.to_string(), ..GroupSpec::default() };
    change.request_modes.insert(topic.to_string(), mode.to_owned());
    let change = AlterSpecRequest::from(change);

    // Only a user who may make the change learns whether the topic exists.
    call.authorize("SetMessageRequestMode", change.permissions())?;
    call.server.leaders.find_topic(&call.caller, &topic).await?;
    admin!(call, admin.alter_spec, change);

    Ok(success())
}

/// Deletes a consumer group in every broker group of the cluster; its offsets only on request.
pub(crate) async fn delete(call: &mut Call) -> Outcome {
    let group: ConsumerGroup = call.required("groupName")?;
    // Clients before 4.8.0 call the field `removeOffset`.
    let with_offsets = call.optional("cleanOffset")?.or(call.optional("removeOffset")?);
    delete_one(call, &group, with_offsets == Some(true)).await?;
    Ok(success())
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Deletions {
    #[serde(default)]
    group_name_list: Vec<String>,
    #[serde(default)]
    clean_offset: bool,
}

/// Deletes several consumer groups, each as [`delete`] does.
pub(crate) async fn delete_list(call: &mut Call) -> Outcome {
    call.authorize(DELETE_LIST, [])?;
    let request: Deletions = call.body()?;
    let names = &request.group_name_list;
    let groups = deletion_list::parse("groupNameList", names, str::parse::<ConsumerGroup>)?;
    let permission = |group: &ConsumerGroup| Permission::group(group.as_str(), Actions::DELETE);
    call.authorize(DELETE_LIST, groups.iter().map(permission))?;

    for (deleted, group) in groups.iter().enumerate() {
        call.set_timeout(ADMIN_TIMEOUT);
        let outcome = delete_one(call, group, request.clean_offset).await;
        outcome.map_err(|why| deletion_list::stopped_at(group, deleted, why))?;
    }
    Ok(success())
}

async fn delete_one(
    call: &mut Call,
    group: &ConsumerGroup,
    with_offsets: bool,
) -> Result<(), Rejection> {
    call.connection.note_deleted(group);

    let group = group.to_string();
    if with_offsets {
        admin!(call, admin.change, ChangeRequest { change: Some(Change::DeleteGroup(group)) });
    } else {
        let options = GroupOptions { group, deleted: true, ..Default::default() };
        let request = PutGroupOptionsRequest { options: Some(options) };
        admin!(call, admin.put_group_options, request);
    }
    Ok(())
}

pub(crate) async fn all_configs(call: &mut Call) -> Outcome {
    let groups = list(call).await?;
    let options = options(call, "").await?;
    let names = groups.iter().map(|config| config.group.clone()).collect();
    let attributes = attributes::all(call, LimitedKind::Group, names).await?;
    let no_options = GroupOptions::default();
    let no_attributes = AttributeMap::new();
    let entry = |config: &GroupConfig| {
        let options = options.get(&config.group).unwrap_or(&no_options);
        let attributes = attributes.get(&config.group).unwrap_or(&no_attributes);
        (config.group.clone(), to_json(config, options, attributes))
    };
    let table: BTreeMap<_, _> = groups.iter().map(entry).collect();
    let body = json!({ "subscriptionGroupTable": table, "forbiddenTable": {}, "dataVersion": data_version() });
    Ok(json(&body).with("totalGroupNum", table.len()))
}

pub(crate) async fn config(call: &mut Call) -> Outcome {
    let group = call.text("group").to_owned();
    let found = list(call).await?.into_iter().find(|config| config.group == group);
    let config = found.ok_or_else(|| Rejection::group_not_found("no such consumer group"))?;
    let options = options(call, &group).await?.remove(&group).unwrap_or_default();
    let attributes = attributes::get(call, LimitedKind::Group, &group).await?;
    Ok(json(&to_json(&config, &options, &attributes)))
}

pub(super) async fn list(call: &mut Call) -> Result<Vec<GroupConfig>, Rejection> {
    Ok(admin!(call, admin.list_groups, ListGroupsRequest {}).groups)
}

/// The options of one consumer group, or of all if `group` is empty.
async fn options(call: &mut Call, group: &str) -> Result<HashMap<String, GroupOptions>, Rejection> {
    let request = ListGroupOptionsRequest { group: group.to_owned() };
    let listed = admin!(call, admin.list_group_options, request).options;
    Ok(listed.into_iter().map(|config| (config.group.clone(), config)).collect())
}
