//! The settings of the server that a tool dialled, under our keys and RocketMQ's.

use gateway_core::{
    layers::{Assignment, Properties, Values, dialect::BROKER},
    status::remoting::Rejection,
};
use proto::{
    acl::Actions,
    address::{split_address, strip_brackets},
    admin::{
        ChangeRequest, GetConfigRequest, GetConfigResponse, LiveSetting, change_request::Change,
    },
    users::Permission,
};

use super::admin;
use crate::{
    NodeKind,
    call::{Call, Outcome, success},
};

/// The limit of classic producers while `max_delay` is not set.
const CLASSIC_MAX_DELAY: &str = "3days";

pub(crate) async fn config(call: &mut Call) -> Outcome {
    let config = broker_config(call).await?;
    let values = values(&config);
    let group = call.server.leaders.view().group(&config.broker_name.parse()?);
    let leads = group.is_some_and(|group| group.leader_id == Some(config.node_id));
    let is_async = values.get("flush").is_some_and(|flush| flush == "async");
    let mut classic = values.clone();
    if config.entries.iter().any(|entry| entry.key == "max_delay" && entry.origin == "default") {
        classic.insert("max_delay".to_owned(), CLASSIC_MAX_DELAY.to_owned());
    }
    let mut theirs = BROKER.report(&classic);
    theirs.extend(listener(call, &values));
    theirs.extend([
        // As in routes.
        ("brokerId", if leads { 0 } else { config.node_id }.to_string()),
        ("brokerRole", if leads { "SYNC_MASTER" } else { "SLAVE" }.to_owned()),
        ("flushDiskType", if is_async { "ASYNC_FLUSH" } else { "SYNC_FLUSH" }.to_owned()),
    ]);
    // exportMetrics takes this for the number of CPUs, which is its default in RocketMQ.
    let cpus = std::thread::available_parallelism().ok();
    theirs.extend(cpus.map(|cpus| ("clientCallbackExecutorThreads", cpus.to_string())));
    Ok(success().with("version", super::data_version()).with_body(properties(&values, &theirs)))
}

/// A broker stands in for a NameServer, and shows its own settings.
pub(crate) async fn name_server_config(call: &mut Call) -> Outcome {
    call.authorize("GetNamesrvConfig", [Permission::cluster(Actions::GET)])?;
    let NodeKind::NameServer { settings } = &call.server.node else { return config(call).await };
    Ok(success().with_body(properties(settings, &listener(call, settings))))
}

pub(crate) fn update_name_server_config(call: &mut Call) -> Outcome {
    call.authorize("UpdateNamesrvConfig", [Permission::cluster(Actions::UPDATE)])?;
    let keys: Vec<String> = requested(call)?.into_iter().map(|entry| entry.key).collect();
    Err(Rejection::invalid(format!(
        "{} cannot be changed: a NameServer reads its settings when it starts",
        keys.join(", ")
    )))
}

/// Changes live settings in the whole broker group, one after the other. A key of RocketMQ's that
/// cannot be set is accepted with the value that already holds.
pub(crate) async fn update_config(call: &mut Call) -> Outcome {
    call.authorize("UpdateBrokerConfig", [Permission::cluster(Actions::UPDATE)])?;
    let mut changes = Vec::new();
    for entry in requested(call)? {
        changes.extend(translate(call, &entry).await?.map(|setting| (entry.key, setting)));
    }
    if changes.len() > 1 {
        let entries = broker_config(call).await?.entries;
        let is_live = |key: &str| entries.iter().any(|entry| entry.key == key && entry.live);
        if let Some((name, _)) = changes.iter().find(|(_, setting)| !is_live(&setting.key)) {
            let why = "is not a setting that can be changed at run time; nothing was changed";
            return Err(Rejection::invalid(format!("{name} {why}")));
        }
    }
    let mut done = String::new();
    for (name, setting) in changes {
        put(call, setting).await.map_err(|Rejection { code, remark }| Rejection {
            code,
            remark: format!("{done}{name}: {remark}"),
        })?;
        done += &format!("{name} was changed; ");
    }
    Ok(success())
}

/// Our setting for an entry; `None` if there is nothing to change.
async fn translate(call: &mut Call, entry: &Assignment) -> Result<Option<Assignment>, Rejection> {
    let Assignment { key, value, .. } = entry;
    let refuse =
        |why: &str| Err(Rejection::invalid(format!("{key} cannot be set to {value}: {why}")));
    if let Some(mapping) =
        BROKER.mappings().iter().find(|mapping| mapping.theirs.eq_ignore_ascii_case(key))
    {
        let setting = mapping.translate(entry).map_err(Rejection::invalid)?;
        if setting.key == "log.retention_time" && setting.value == "0h" {
            return refuse("log.retention_time=0s would keep messages forever");
        }
        return Ok(Some(setting));
    }
    if let Some(fixed) = BROKER.fixed(key) {
        let values = values(&broker_config(call).await?);
        return fixed.objection(value, &values).map_or(Ok(None), refuse);
    }
    if key.contains(|c: char| c.is_ascii_uppercase()) {
        return refuse("RaftMQ has no such setting that can be changed at run time");
    }
    Ok(Some(entry.clone()))
}

async fn put(call: &mut Call, Assignment { key, value, .. }: Assignment) -> Result<(), Rejection> {
    let broker_name = call.broker_group().await?.to_string();
    let setting = LiveSetting { key, value: Some(value), broker_name, version: 0 };
    admin!(call, admin.change, ChangeRequest { change: Some(Change::PutLiveSetting(setting)) });
    Ok(())
}

/// The entries of an update; never empty.
fn requested(call: &Call) -> Result<Vec<Assignment>, Rejection> {
    /// Maximum bytes of an update.
    const BYTES: usize = 64 << 10;
    if call.frame.body.len() > BYTES {
        return Err(Rejection::invalid(format!("the body is over the limit of {BYTES} bytes")));
    }
    let text = String::from_utf8_lossy(&call.frame.body);
    let parsed = Properties::parse("the request".to_owned(), &text).map_err(Rejection::invalid)?;
    let entries = Some(parsed.into_entries()).filter(|entries| !entries.is_empty());
    entries.ok_or_else(|| Rejection::invalid("expected settings, as KEY=VALUE"))
}

async fn broker_config(call: &mut Call) -> Result<GetConfigResponse, Rejection> {
    Ok(admin!(call, admin.get_config, GetConfigRequest {}))
}

fn values(config: &GetConfigResponse) -> Values {
    config.entries.iter().map(|entry| (entry.key.clone(), entry.value.clone())).collect()
}

/// RocketMQ's keys for the listener whose address the caller gets in routes.
fn listener(call: &Call, values: &Values) -> Vec<(&'static str, String)> {
    let address = |key| {
        let all: Vec<&str> = values.get(key)?.split(',').collect();
        split_address(all.get(call.caller.listener).unwrap_or(&all[0]))
    };
    let Some((host, port)) = address("listen") else { return Vec::new() };
    let mut keys =
        vec![("bindAddress", strip_brackets(host).to_owned()), ("listenPort", port.to_string())];
    if values.contains_key("advertise") {
        let advertised = address("advertise").map_or(host, |(host, _)| host);
        keys.push(("brokerIP1", strip_brackets(advertised).to_owned()));
    }
    keys
}

/// Formats both lists as Java properties.
fn properties(ours: &Values, theirs: &[(&str, String)]) -> String {
    let ours = ours.iter().map(|(key, value)| (key.as_str(), value));
    let all = ours.chain(theirs.iter().map(|(key, value)| (*key, value)));
    let escaped =
        |value: &str| value.replace('\\', "\\\\").replace('\n', "\\n").replace('\r', "\\r");
    all.map(|(key, value)| format!("{key}={}\n", escaped(value))).collect()
}
