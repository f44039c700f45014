//! Reads the settings of one node.

use anyhow::Result;
use proto::admin::{GetConfigRequest, GetConfigResponse};

use crate::admin::session::{Session, nodes::Node};
use crate::failure::Failure;

pub(crate) async fn config(through: &Session, node: &Node) -> Result<GetConfigResponse> {
    let session = node.session(through).await?;
    let response =
        session.call(GetConfigRequest {}, |mut c, r| async move { c.get_config(r).await }).await?;
    Failure::of(response.error.clone())?;
    Ok(response)
}
