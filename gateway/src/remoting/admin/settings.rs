//! The settings of the server that a tool dialled.

use proto::admin::{ChangeRequest, GetConfigRequest, LiveSetting, change_request::Change};

use super::admin;
use crate::{
    remoting::call::{Call, Outcome, success},
    status::remoting::Rejection,
};

/// Returns RaftMQ's own settings, as Java properties.
pub(in crate::remoting) async fn config(call: &mut Call) -> Outcome {
    let entries = admin!(call, admin.get_config, GetConfigRequest {}).entries;
    let lines: Vec<String> = entries.iter().map(|it| format!("{}={}", it.key, it.value)).collect();
    Ok(success().with_body(lines.join("\n")))
}

/// Changes one of our live settings in the whole broker group.
pub(in crate::remoting) async fn update_config(call: &mut Call) -> Outcome {
    call.authorize("UpdateBrokerConfig", [])?;
    let text = String::from_utf8_lossy(&call.frame.body).into_owned();
    let (key, value) = text
        .trim()
        .split_once('=')
        .filter(|(_, value)| !value.contains('\n'))
        .ok_or_else(|| Rejection::invalid("expected one setting, as KEY=VALUE"))?;
    let setting = LiveSetting {
        key: key.to_owned(),
        value: Some(value.to_owned()),
        broker_name: call.broker_group().await?.to_string(),
        version: 0,
    };
    admin!(call, admin.change, ChangeRequest { change: Some(Change::PutLiveSetting(setting)) });
    Ok(success())
}
