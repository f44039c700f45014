//! Reads the settings of one node.

use anyhow::Result;
use proto::admin::{GetConfigRequest, GetConfigResponse};

use crate::admin::session::{Session, nodes::Node};

pub(crate) async fn config(through: &Session, node: &Node) -> Result<GetConfigResponse> {
    let session = node.session(through).await?;
    Ok(session.call(GetConfigRequest {}).await?)
}
