//! Runs a command.

use std::path::Path;

use anyhow::Result;

use super::{
    brokers::quotas, command::Command, command_line::parser, names::Names, session::Session,
    topics::topic,
};
use crate::{output::Report, security::SecurityArgs};

/// The parts of a command line that apply to any command.
pub(super) struct Context<'a> {
    pub(super) namesrv: &'a str,
    pub(super) secret_file: Option<&'a Path>,
    pub(super) as_json: bool,
    /// `None`: unsigned and in plaintext.
    pub(super) security: &'a SecurityArgs,
    /// The cluster that the command is limited to.
    pub(super) cluster: Option<&'a str>,
    pub(super) names: Names,
}

impl Command {
    pub(super) async fn run(self, context: Context<'_>) -> Result<Report> {
        let Context { namesrv, secret_file, as_json, security, cluster, mut names } = context;
        match self {
            Self::Completion(command) => return command.run(parser::command()),
            Self::LocalCluster(command) => return command.run(as_json).await,
            Self::InitSecurity(command) => return command.run(),
            Self::IssueCertificate(command) => return command.run(),
            Self::StoredBackups(command) => return Box::pin(command.run(as_json)).await,
            Self::ImportAcl(command) if command.dry_run => return command.preview(),
            // Its topics and consumer groups may exist only in RocketMQ.
            Self::MoveTopic(_) => names = Names::default(),
            _ => {}
        }

        let mut session = Session::open(namesrv, secret_file, security).await?;
        if self.acts_on_region() {
            session = session.pinned().await?;
        }
        let session = session.within(cluster).await?;
        names.check(&session, Box::pin(self.run_in(&session, namesrv, as_json))).await
    }

    /// Whether the command acts on the region of its NameServer. It must not fail over halfway,
    /// because the next address may be in the other region.
    fn acts_on_region(&self) -> bool {
        matches!(
            self,
            Self::PromoteStandby(_)
                | Self::ResumeRegion(_)
                | Self::SwitchToStandby(_)
                | Self::ExportLostMessages(_)
                | Self::RejoinStandby(_)
        )
    }

    async fn run_in(self, session: &Session, namesrv: &str, as_json: bool) -> Result<Report> {
        let client_config = || session.operator.connector.client_config(namesrv);
        match self {
            Self::UpdateTopic(command) => command.run(session).await,
            Self::DeleteTopic(command) => command.run(session).await,
            Self::DeleteSubGroup(command) => command.run(session).await,
            Self::UpdateQuota(command) => command.run(session).await,
            Self::QuotaList => quotas::list_quotas(session).await,
            Self::TopicList => topic::list(session).await,
            Self::TopicStatus(command) => command.run(session).await,
            Self::UpdateTopicPerm(command) => command.run(session).await,
            Self::WipeWritePerm(command) => command.run(session).await,
            Self::AddWritePerm(command) => command.run(session).await,
            Self::TopicRoute(command) => command.run(session).await,
            Self::SendMessage(command) => command.run(client_config()?).await,
            Self::ConsumeMessage(command) => command.run(session, client_config()?).await,
            Self::ClusterList(command) => command.run(session).await,
            Self::UpdateSubGroup(command) => command.run(session).await,
            Self::GetConsumerConfig(command) => command.run(session).await,
            Self::ConsumerProgress(command) => command.run(session).await,
            Self::DlqRedrive(command) => command.run(session).await,
            Self::ResetOffsetByTime(command) => command.run(session).await,
            Self::SkipAccumulatedMessage(command) => command.run(session).await,
            Self::QueryMsgById(command) => command.run(session).await,
            Self::QueryMsgByKey(command) => command.run(session).await,
            Self::QueryMsgByOffset(command) => command.run(session).await,
            Self::PrintMsg(command) => command.run(session, as_json).await,
            Self::ConsumerConnection(command) => command.run(session).await,
            Self::ProducerConnection(command) => command.run(session).await,
            Self::TimerList(command) => command.run(session).await,
            Self::TxList(command) => command.run(session).await,
            Self::TxResolve(command) => command.run(session).await,
            Self::TransferLeader(command) => command.run(session).await,
            Self::BalanceLeaders(command) => command.run(session).await,
            Self::RaftStatus(command) => command.run(session).await,
            Self::AddLearner(command) => command.run(session).await,
            Self::Promote(command) => command.run(session).await,
            Self::Demote(command) => command.run(session).await,
            Self::RemovePeer(command) => command.run(session).await,
            Self::ReplacePeer(command) => command.run(session).await,
            Self::UpdatePeer(command) => command.run(session).await,
            Self::Drain(command) => command.run(session).await,
            Self::VerifyReplicas(command) => command.run(session).await,
            Self::Backup(command) => command.run(session, as_json).await,
            Self::ChangeLogLevel(command) => command.run(&session.operator, namesrv).await,
            Self::BrokerStatus(command) => command.run(session).await,
            Self::StatsAll(command) => command.run(session).await,
            Self::BrokerConsumeStats(command) => command.run(session).await,
            Self::GetBrokerConfig(command) => command.run(session).await,
            Self::UpdateBrokerConfig(command) => command.run(session).await,
            Self::ConsumerStatus(command) => command.run(session).await,
            Self::ListLiteTopics(command) => command.run(session).await,
            Self::PopInflight(command) => command.run(session).await,
            Self::CloneGroupOffset(command) => command.run(session).await,
            Self::SnapshotNow(command) => command.run(session).await,
            Self::CheckMsgSendRt(command) => command.run(client_config()?).await,
            Self::AllocateMq(command) => command.run(session).await,
            Self::TopicClusterList(command) => command.run(session).await,
            Self::ExportConfigs(command) => command.run(session).await,
            Self::ExportMetadata(command) => command.run(session).await,
            Self::ImportMetadata(command) => command.run(session).await,
            Self::CreateUser(command) => command.run(session).await,
            Self::UpdateUser(command) => command.run(session).await,
            Self::DeleteUser(command) => command.run(session).await,
            Self::GetUser(command) => command.run(session).await,
            Self::ListUser(command) => command.run(session).await,
            Self::CreateAcl(command) => command.run(session).await,
            Self::UpdateAcl(command) => command.run(session).await,
            Self::DeleteAcl(command) => command.run(session).await,
            Self::GetAcl(command) => command.run(session).await,
            Self::ListAcl(command) => command.run(session).await,
            Self::ImportAcl(command) => command.run(session).await,
            Self::RetireBroker(command) => command.run(session).await,
            Self::MoveTopic(command) => Box::pin(command.run(session)).await,
            Self::TierStatus(command) => command.run(session).await,
            Self::VerifyTier(command) => command.run(session).await,
            Self::SkipTierObject(command) => command.run(session).await,
            Self::AdoptTierObjects(command) => command.run(session).await,
            Self::Apply(command) => Box::pin(command.run(session, as_json)).await,
            Self::ExportSpec(command) => Box::pin(command.run(session)).await,
            Self::ExportMessages(command) => Box::pin(command.run(session)).await,
            Self::ImportMessages(command) => Box::pin(command.run(session)).await,
            Self::ResendMessage(command) => Box::pin(command.run(session)).await,
            Self::PurgeMessages(command) => Box::pin(command.run(session)).await,
            Self::DiscardDeadLetters(command) => Box::pin(command.run(session)).await,
            Self::ReassignTopic(command) => Box::pin(command.run(session)).await,
            Self::ExtendTopics(command) => Box::pin(command.run(session)).await,
            Self::HandoverStatus(command) => Box::pin(command.run(session)).await,
            Self::ReleaseHandover(command) => Box::pin(command.run(session)).await,
            Self::ForgetTopic(command) => Box::pin(command.run(session)).await,
            Self::ReleaseRollout(command) => Box::pin(command.run(session)).await,
            Self::StandbyStatus(command) => Box::pin(command.run(session)).await,
            Self::PromoteStandby(command) => Box::pin(command.run(session)).await,
            Self::ResumeRegion(command) => Box::pin(command.run(session)).await,
            Self::SwitchToStandby(command) => Box::pin(command.run(session)).await,
            Self::ExportLostMessages(command) => Box::pin(command.run(session)).await,
            Self::RejoinStandby(command) => Box::pin(command.run(session)).await,
            Self::Completion(_)
            | Self::LocalCluster(_)
            | Self::InitSecurity(_)
            | Self::IssueCertificate(_)
            | Self::StoredBackups(_) => unreachable!("it runs without a session"),
        }
    }
}
