//! Splits an AckMessage by the broker groups in its receipt handles, and joins the responses.
//!
//! Response entries match the request's one to one and in order, and with a single entry the
//! top-level status is that entry's. Otherwise clients retry an acknowledgement forever.

use std::collections::BTreeMap;

use proto::{
    BrokerName, ConsumerGroup, ReceiptHandle, Topic, limits,
    v2::{self, AckMessageEntry, AckMessageRequest, AckMessageResponse, AckMessageResultEntry},
};

use crate::status::{self, Refusal};

/// Maximum broker groups in one request. A handle of a further one is invalid.
const GROUPS: usize = 256;

/// The entries for one broker group.
pub(crate) struct Part {
    pub(crate) request: AckMessageRequest,
    /// The indices of the entries in the client's request.
    indices: Vec<usize>,
}

/// A request split by broker group.
pub(crate) struct Split {
    entries: Vec<AckMessageEntry>,
    pub(crate) parts: BTreeMap<BrokerName, Part>,
}

/// The broker group of all entries, if they share one. Its leader validates the handles.
pub(crate) fn only_group(
    request: &AckMessageRequest,
    own: Option<&BrokerName>,
) -> Option<BrokerName> {
    let has_all = |group: &BrokerName| {
        request
            .entries
            .iter()
            .all(|entry| ReceiptHandle::names_broker(&entry.receipt_handle, group))
    };
    let first = &request.entries.first()?.receipt_handle;
    let named = || Some(first.parse::<ReceiptHandle>().ok()?.broker).filter(has_all);
    own.cloned().filter(has_all).or_else(named)
}

/// Every part gets a copy of the names, so overlong ones are resolved here and not by the leaders.
pub(crate) fn with_short_names(
    mut request: AckMessageRequest,
) -> Result<AckMessageRequest, Refusal> {
    let is_long = |resource: &&mut v2::Resource| {
        resource.resource_namespace.len() + resource.name.len() > limits::GROUP_TOPIC_CHARS
    };
    if let Some(group) = request.group.as_mut().filter(is_long) {
        let name = ConsumerGroup::from_resource(Some(group))?.to_string();
        *group = v2::Resource { name, ..Default::default() };
    }
    if let Some(topic) = request.topic.as_mut().filter(is_long) {
        *topic = Topic::from_resource(Some(topic))?.to_resource();
    }
    Ok(request)
}

pub(crate) fn split(mut request: AckMessageRequest) -> Split {
    let entries = std::mem::take(&mut request.entries);
    let mut parts: BTreeMap<BrokerName, Part> = BTreeMap::new();
    for (index, entry) in entries.iter().enumerate() {
        let Ok(handle) = entry.receipt_handle.parse::<ReceiptHandle>() else { continue };
        if parts.len() >= GROUPS && !parts.contains_key(&handle.broker) {
            continue;
        }
        let part = parts
            .entry(handle.broker)
            .or_insert_with(|| Part { request: request.clone(), indices: Vec::new() });
        part.request.entries.push(entry.clone());
        part.indices.push(index);
    }
    Split { entries, parts }
}

impl Split {
    /// Builds the client's response from the responses to the parts, in their order. Every entry of
    /// a failed part gets that part's error; a handle that cannot be parsed is invalid.
    pub(crate) fn join(
        self,
        responses: Vec<Result<AckMessageResponse, Refusal>>,
    ) -> Result<AckMessageResponse, Refusal> {
        if self.entries.is_empty() {
            return Err(Refusal::NoReceiptHandle);
        }
        let mut statuses = vec![Refusal::ReceiptHandle.to_payload(); self.entries.len()];
        for (part, response) in self.parts.into_values().zip(responses) {
            let part_statuses = part_statuses(&part, response);
            for (index, status) in part.indices.into_iter().zip(part_statuses) {
                statuses[index] = status;
            }
        }
        let top = status::common(&statuses);
        let entries =
            self.entries.into_iter().zip(statuses).map(|(entry, status)| AckMessageResultEntry {
                message_id: entry.message_id,
                receipt_handle: entry.receipt_handle,
                status: Some(status),
            });
        Ok(AckMessageResponse { status: Some(top), entries: entries.collect() })
    }
}

/// One status for each entry of the part.
fn part_statuses(part: &Part, response: Result<AckMessageResponse, Refusal>) -> Vec<v2::Status> {
    let response = match response {
        Ok(response) => response,
        Err(refusal) => return vec![refusal.to_payload(); part.indices.len()],
    };
    let top = response.status.unwrap_or_default();
    if response.entries.len() != part.indices.len() {
        // The entire part was rejected.
        return vec![top; part.indices.len()];
    }
    let entries = response.entries.into_iter();
    entries.map(|entry| entry.status.unwrap_or_else(|| top.clone())).collect()
}

#[cfg(test)]
mod tests {
    use proto::{QueueId, QueueOffset, receipt_handle::group_hash, v2::Code};

    use super::*;

    fn handle(broker: &str, offset: u64) -> String {
        let group: ConsumerGroup = "g".parse().expect("valid");
        ReceiptHandle {
            broker: broker.parse().expect("valid"),
            topic: "orders".parse().expect("valid"),
            queue: QueueId(0),
            offset: QueueOffset(offset),
            delivery: 1,
            group_hash: group_hash(&group),
        }
        .to_string()
    }

    fn request(handles: &[String]) -> AckMessageRequest {
        let entries = handles.iter().map(|handle| AckMessageEntry {
            message_id: handle.clone(),
            receipt_handle: handle.clone(),
            ..Default::default()
        });
        AckMessageRequest { entries: entries.collect(), ..Default::default() }
    }

    fn all_ok(request: &AckMessageRequest) -> AckMessageResponse {
        let entries = request.entries.iter().map(|entry| AckMessageResultEntry {
            message_id: entry.message_id.clone(),
            receipt_handle: entry.receipt_handle.clone(),
            status: Some(status::ok()),
        });
        AckMessageResponse { status: Some(status::ok()), entries: entries.collect() }
    }

    fn codes(response: &AckMessageResponse) -> Vec<i32> {
        response.entries.iter().map(|entry| entry.status.as_ref().expect("set").code).collect()
    }

    #[test]
    fn handles_of_one_group_stay_together() {
        let group = only_group(&request(&[handle("broker-a", 1), handle("broker-a", 2)]), None);
        assert_eq!(group.expect("one group").as_str(), "broker-a");
    }

    #[test]
    fn answers_come_back_in_the_order_of_the_request() {
        let handles = [handle("broker-b", 1), "garbage".into(), handle("broker-a", 2)];
        let split = split(request(&handles));
        assert!(only_group(&request(&handles), "broker-a".parse().ok().as_ref()).is_none());
        let lost = Refusal::Lost { group: "broker-b".parse().expect("valid") };
        let responses = split
            .parts
            .iter()
            .map(|(name, part)| match name.as_str() {
                "broker-a" => Ok(all_ok(&part.request)),
                _ => Err(lost.clone()),
            })
            .collect();
        let response = split.join(responses).expect("has entries");
        assert_eq!(codes(&response), [50001, 40013, 20000]);
        assert_eq!(response.status.as_ref().expect("set").code, 30000);
        let back: Vec<_> = response.entries.iter().map(|e| e.receipt_handle.clone()).collect();
        assert_eq!(back, handles);
    }

    #[test]
    fn the_status_of_a_single_entry_is_that_on_top() {
        let split = split(request(&["garbage".into()]));
        let response = split.join(Vec::new()).expect("has entries");
        assert_eq!(codes(&response), [40013]);
        assert_eq!(response.status.as_ref().expect("set").code, 40013);
    }

    #[test]
    fn a_part_that_is_refused_as_a_whole_refuses_each_entry() {
        let split = split(request(&[handle("broker-a", 1), "garbage".into()]));
        let refused = Ok(AckMessageResponse {
            status: Some(Refusal::NoReadableQueue.to_payload()),
            entries: Vec::new(),
        });
        let response = split.join(vec![refused]).expect("has entries");
        assert_eq!(codes(&response), [40300, 40013]);
    }

    #[test]
    fn handles_of_ever_more_groups_make_no_more_parts() {
        let handles: Vec<_> = (0..2 * GROUPS).map(|n| handle(&format!("b{n}"), 1)).collect();
        let split = split(request(&handles));
        let responses = split.parts.values().map(|part| Ok(all_ok(&part.request))).collect();
        let response = split.join(responses).expect("has entries");
        assert_eq!(codes(&response), [[20000; GROUPS], [40013; GROUPS]].concat());
    }

    #[test]
    fn overlong_names_are_refused_before_they_are_copied() {
        let long = Some(v2::Resource { name: "n".repeat(1 << 20), ..Default::default() });
        let code = |group, topic| {
            let request = AckMessageRequest { group, topic, entries: Vec::new() };
            with_short_names(request).err().map(|refusal| refusal.code())
        };
        assert_eq!(code(long.clone(), None), Some(Code::IllegalConsumerGroup));
        assert_eq!(code(None, long), Some(Code::IllegalTopic));
    }

    #[test]
    fn an_empty_request_is_refused() {
        assert_eq!(split(request(&[])).join(Vec::new()), Err(Refusal::NoReceiptHandle));
    }
}
