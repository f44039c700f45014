//! Has a gRPC consumer run its listener on one message, with a `VerifyMessageCommand`.

use std::time::{Duration, Instant};

use gateway_core::status::verification::failure;
use prost::Message as _;
use proto::classic::Frame;
use proto::v2::telemetry_command::Command;
use proto::v2::{self, ClientType, Language, TelemetryCommand, VerifyMessageCommand};
use proto::{ClientId, limits};
use tokio::time::timeout_at;

use super::{Client, ClientOps};
use crate::replica::RESPONSE_RESERVE;

/// The libraries that are known to run the listener. Others refuse the command, or ignore it.
const SUPPORTING: [Language; 3] = [Language::Java, Language::DotNet, Language::Cpp];
/// The wait for any other library. Apache's tools give up after 5 s, and would not show the reason.
const UNSUPPORTED_TIMEOUT: Duration = Duration::from_secs(3);
/// A larger command would end the Telemetry stream of a client with gRPC's default limit.
const COMMAND_BYTES: usize = 4 << 20;
/// Java has no such limit, but the session with the access point has.
const JAVA_COMMAND_BYTES: usize = limits::GRPC_BYTES / 2;

impl ClientOps {
    /// Returns the response for the classic tool that asked; `None` if the client is not connected.
    pub(crate) async fn verify_message(
        &self,
        id: &ClientId,
        client: &Client,
        message: v2::Message,
        deadline: Instant,
    ) -> Option<Frame> {
        if !matches!(client.kind, ClientType::PushConsumer | ClientType::LitePushConsumer) {
            return Some(failure(format!(
                "consumer {id} is no push consumer, so it has no listener to run; use \
                 resendMessage of RaftMQ's mqadmin"
            )));
        }

        let (nonce, response) = self.classic.await_response();
        let verify = VerifyMessageCommand { nonce: nonce.to_string(), message: Some(message) };
        let command = Some(Command::VerifyMessageCommand(verify));
        let command = TelemetryCommand { status: None, command };

        let language = Language::from_str_name(&client.language).unwrap_or_default();
        let max = if language == Language::Java { JAVA_COMMAND_BYTES } else { COMMAND_BYTES };
        if command.encoded_len() > max {
            return Some(failure(format!(
                "the message is over the limit of {max} bytes for a command to consumer {id}; use \
                 resendMessage of RaftMQ's mqadmin"
            )));
        }

        let mut until = deadline.checked_sub(4 * RESPONSE_RESERVE).unwrap_or(deadline);
        let mut reason = "it may still consume the message";
        if !SUPPORTING.contains(&language) {
            until = until.min(Instant::now() + UNSUPPORTED_TIMEOUT);
            reason = "its client library probably cannot consume a message directly; use \
                      resendMessage of RaftMQ's mqadmin";
        }

        let exchange = async {
            let is_delivered = self.client_channels.deliver(id, &command).await;
            if is_delivered { response.await } else { Ok(None) }
        };
        match timeout_at(until.into(), exchange).await {
            Ok(Ok(response)) => response,
            Ok(Err(_)) | Err(_) => {
                Some(failure(format!("consumer {id} has not responded; {reason}")))
            }
        }
    }
}
