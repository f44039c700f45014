//! PullMessage: returns a stream at once and long-polls inside it. A pull takes no messages, so a
//! disconnect needs no cleanup.

use std::borrow::Cow;
use std::{future::ready, sync::Arc, time::Instant};

use futures::{Stream, StreamExt, stream};
use gateway_core::{Caller, LeaderError, PullStream, status::refusal};
use proto::v2::pull_message_response::Content;
use proto::v2::{self, PullMessageRequest, PullMessageResponse};
use proto::{ConsumerGroup, clock, limits};
use tonic::Status;

use super::offsets;
use crate::api::adapter::BrokerAdapter;
use crate::api::status;
use crate::monitoring::Rpc;
use crate::operations::clients::FilterCache;
use crate::operations::messages::Pull;
use crate::operations::pull::Pulled;
use crate::operations::{Broker, Format, pulling_time};
use crate::replica::Error;

impl BrokerAdapter {
    pub(crate) fn pull(
        &self,
        caller: &Caller,
        request: &PullMessageRequest,
    ) -> Result<PullStream, LeaderError> {
        self.broker.replica.reading().map_err(|error| status::leader_error(&error))?;
        let start = Instant::now();
        let broker = Arc::clone(&self.broker);
        let pull = parse(&broker.clients.filters, caller, request, start);
        let format = if caller.bulk_receive { Format::Batches } else { Format::Messages };
        let reader = offsets::reader(caller);
        let response = stream::once(async move {
            let pulled = match pull {
                Ok(pull) => broker.pull.pull(pull, reader, format).await,
                Err(error) => Err(error),
            };
            response(&broker, pulled, start)
        });
        Ok(Box::pin(response.flatten()))
    }
}

fn parse(
    filters: &FilterCache,
    caller: &Caller,
    request: &PullMessageRequest,
    now: Instant,
) -> Result<Pull, Error> {
    let group = ConsumerGroup::from_resource(request.group.as_ref())?;
    let (topic, queue) = offsets::queue(request.message_queue.as_ref())?;
    let asked =
        request.long_polling_timeout.as_ref().map(|d| clock::duration(d).unwrap_or_default());
    Ok(Pull {
        client: caller.charged_client().map(Cow::into_owned),
        group,
        topic,
        queue,
        offset: offsets::offset(request.offset)?,
        filter: filters.filter(request.filter_expression.as_ref())?,
        batch: usize::try_from(request.batch_size).unwrap_or(0).clamp(1, limits::PULL_BATCH),
        wait_until: now + pulling_time(asked, caller.remaining(now)),
        deadline: caller.deadline,
    })
}

type Parts = std::pin::Pin<Box<dyn Stream<Item = Result<PullMessageResponse, Status>> + Send>>;

/// The response stream: status, messages, next offset.
fn response(broker: &Broker, pulled: Result<Pulled, Error>, start: Instant) -> Parts {
    let status = match &pulled {
        Ok(pulled) => pull_status(pulled),
        Err(error) => match status::for_client(error) {
            Ok(status) => status,
            // Nothing has been sent yet, so the gateway retries at the current leader.
            Err(leader_error) => return Box::pin(stream::iter([Err(refusal(&leader_error))])),
        },
    };
    broker.replica.metrics.rpc_completed(Rpc::Pull, status.code, start.elapsed());
    let first = stream::iter([Ok(part(Content::Status(status)))]);
    let Ok(mut pulled) = pulled else { return Box::pin(first) };
    let messages = std::mem::take(&mut pulled.messages);
    let next = i64::try_from(pulled.next.0).unwrap_or(i64::MAX);
    let rest =
        messages.into_iter().map(|m| Content::Message(m.bytes)).chain([Content::NextOffset(next)]);
    // Hold the lease until the last part is taken; from then on the access point counts them.
    let end = stream::once(async move {
        drop(pulled);
    });
    let rest = stream::iter(rest.map(|content| Ok(part(content))));
    Box::pin(first.chain(rest).chain(end.filter_map(|()| ready(None))))
}

fn pull_status(pulled: &Pulled) -> v2::Status {
    match pulled.misplaced {
        None if pulled.messages.is_empty() => status::no_new_message(),
        None => status::ok(),
        Some(misplaced) => status::misplaced(misplaced),
    }
}

fn part(content: Content) -> PullMessageResponse {
    PullMessageResponse { content: Some(content) }
}
