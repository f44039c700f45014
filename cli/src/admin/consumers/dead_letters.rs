//! dlqRedrive.

use anyhow::Result;
use clap::Args;
use proto::{ConsumerGroup, admin::RedriveDeadLettersRequest};
use serde_json::json;

use crate::{admin::session::Session, failure::Failure, output::Report};

#[derive(Debug, Args)]
pub(crate) struct Redrive {
    /// Consumer group whose dead letters are redriven.
    #[arg(short = 'g', long = "groupName")]
    group: ConsumerGroup,
    /// Maximum number of messages per broker group [default: all].
    #[arg(short = 'm', long = "maxCount", default_value_t = 0, hide_default_value = true)]
    max: u64,
    /// Delivers them to this consumer group alone, not to every one that consumes their topics.
    #[arg(long = "groupOnly")]
    group_only: bool,
}

impl Redrive {
    pub(crate) async fn run(self, session: &Session) -> Result<Report> {
        let group = self.group.to_string();
        let mut request = RedriveDeadLettersRequest { max: self.max, ..Default::default() };
        let field = if self.group_only { &mut request.only_group } else { &mut request.group };
        field.clone_from(&group);
        let response = session
            .call(request, |mut c, r| async move { c.redrive_dead_letters(r).await })
            .await?;
        Failure::of(response.error)?;
        let text = format!("{} dead letters of {group} redriven to their queues", response.count);
        let mut others = response.other_groups;
        others.sort();
        others.dedup();
        let report =
            Report::new(json!({ "group": group, "count": response.count, "other_groups": others }))
                .line(text);
        Ok(match others.join(", ").as_str() {
            "" => report,
            others => report
                .line(format!("these groups receive them too (--groupOnly avoids that): {others}")),
        })
    }
}
