//! Runs a released command.

use anyhow::Result;

use super::{
    brokers::quotas,
    command::{Args, Command},
    command_line::parser,
    names::Names,
    session::Session,
    topics::topic,
};
use crate::{output::Report, security::SecurityArgs};

/// Runs one command, unsigned and in plaintext. [`Invocation`](super::Invocation) adds credentials and TLS.
pub async fn run(args: Args) -> Result<Report> {
    run_in(args, None, None, Names::default()).await
}

pub(super) async fn run_in(
    args: Args,
    cluster: Option<&str>,
    security: Option<&SecurityArgs>,
    names: Names,
) -> Result<Report> {
    match args.command {
        Command::Completion(command) => return command.run(parser::command()),
        Command::LocalCluster(command) => return command.run(args.json).await,
        Command::InitSecurity(command) => return command.run(),
        Command::IssueCertificate(command) => return command.run(),
        Command::ImportAcl(command) if command.dry_run => return command.preview(),
        _ => {}
    }
    let session = Session::open(&args.namesrv, args.secret_file.as_deref(), security).await?;
    let session = session.within(cluster).await?;
    names.check(&session, Box::pin(args.command.run(&session, &args.namesrv, args.json))).await
}

impl Command {
    async fn run(self, session: &Session, namesrv: &str, as_json: bool) -> Result<Report> {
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
            Self::PrintMsg(command) => command.run(session).await,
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
            Self::InitSecurity(command) => command.run(),
            Self::IssueCertificate(command) => command.run(),
            Self::LocalCluster(command) => command.run(as_json).await,
            Self::Completion(command) => command.run(parser::command()),
        }
    }
}
