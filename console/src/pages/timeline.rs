//! The trace of a message: what the brokers and clients recorded about it, oldest first.

use minijinja::{Value, context};
use proto::{
    acl::Actions,
    admin::{QueryTracesRequest, QueryTracesResponse, TraceEvent},
    trace::{self, Passage},
    users::Permission,
};

use crate::{
    api::{Api, Coverage},
    http::RequestContext,
};

pub(super) struct Timeline {
    topic: String,
    coverage: Coverage,
    found: QueryTracesResponse,
}

impl Timeline {
    /// Of the messages with this id, or else with this key.
    pub(super) async fn read(api: &Api, topic: &str, id: &str, key: &str) -> Self {
        let request = QueryTracesRequest {
            topic: topic.to_owned(),
            message_id: id.to_owned(),
            key: key.to_owned(),
        };

        let permission = Permission::topic(topic, Actions::GET);
        let (found, coverage) = api.read_optional(&permission, request).await;
        Self { topic: topic.to_owned(), coverage, found }
    }

    /// How a consumer group has passed the message in `topic`, if that is known.
    pub(super) fn passage(&self, topic: &str, group: &str) -> Option<Passage> {
        trace::passage(&self.found, group).filter(|_| self.topic == topic)
    }

    pub(super) fn into_value(self, ctx: &RequestContext) -> Value {
        let Self { topic, coverage, found } = self;
        if coverage != Coverage::Complete {
            return context! { coverage => coverage.name() };
        }

        let has_history = trace::has_history(&found);
        let names_message = trace::has_several_messages(&found);

        // The sort is stable, so the events of each consumer group stay in the order of their times.
        let mut events = found.events;
        events.sort_by(|a, b| trace::consumer_of(a).cmp(trace::consumer_of(b)));
        context! {
            topic,
            coverage => coverage.name(),
            has_history,
            is_traced => found.is_traced,
            may_have_gaps => found.may_have_gaps,
            events => ctx.table("timeline", events, |event| row(event, names_message)),
        }
    }
}

fn row(event: &TraceEvent, names_message: bool) -> Value {
    context! {
        time => event.time_ms,
        kind => event.kind().as_str_name(),
        id => names_message.then_some(&event.message_id),
        is_failure => trace::is_failure(event),
        group => trace::consumer_of(event),
        client => &event.client_id,
        address => &event.address,
        attempt => event.attempt,
        position => trace::position(event),
        first_id => &event.first_message_id,
        elapsed => event.elapsed_ms,
        due => event.due_ms,
        detail => &event.detail,
    }
}
