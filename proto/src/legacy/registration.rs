//! `RegisterRequest.topics_base`, which 0.1.5 has in the metadata.

use tonic::{Request, metadata::MetadataMap};

use crate::registry::RegisterRequest;

const TOPICS_BASE: &str = "x-raftmq-topics-base";

/// The request that carries a broker's report.
pub fn request(report: RegisterRequest) -> Request<RegisterRequest> {
    let base = report.topics_base;
    let mut request = Request::new(report);
    if let Some(base) = base {
        request.metadata_mut().insert(TOPICS_BASE, base.into());
    }
    request
}

/// Completes a report from the metadata of its request.
pub fn complete(report: &mut RegisterRequest, metadata: &MetadataMap) {
    let in_metadata = || metadata.get(TOPICS_BASE)?.to_str().ok()?.parse().ok();
    report.topics_base = report.topics_base.or_else(in_metadata);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_base_is_sent_and_read_in_both_forms() {
        let sent = request(RegisterRequest { topics_base: Some(7), ..Default::default() });
        assert_eq!(sent.get_ref().topics_base, Some(7));
        assert_eq!(sent.metadata().get("x-raftmq-topics-base").unwrap(), "7");

        let mut report = RegisterRequest::default();
        complete(&mut report, sent.metadata());
        assert_eq!(report.topics_base, Some(7));
    }
}
