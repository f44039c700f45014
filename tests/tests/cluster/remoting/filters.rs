//! Classic pulls whose filter matches few messages of a backlog that was sent in batches.

use std::ops::Range;

use bytes::BufMut;
use proto::remoting::Frame;
use tests::Cluster;
use tests::classic::Connection;

use super::messages::records;
use super::pulls::{NOT_FOUND, started};
use super::{TOPIC, open_served, pull};

const MESSAGES: u64 = 6000;
/// One message in this many matches.
const INTERVAL: u64 = 100;

fn batch(numbers: Range<u64>) -> Frame {
    let mut body = Vec::new();
    for number in numbers {
        let rest = number % INTERVAL;
        let text = format!("UNIQ_KEY\u{1}{number}\u{2}TAGS\u{1}t{rest}\u{2}rest\u{1}{rest}");
        body.put_bytes(0, 16);
        body.put_u32(100);
        body.put_bytes(b'x', 100);
        body.put_u16(text.len().try_into().expect("a short text"));
        body.put_slice(text.as_bytes());
    }
    Frame::new(320).with("b", TOPIC).with("e", 0).with_body(body)
}

/// The numbers in each response with messages, from the start of the queue to its end.
async fn responses(connection: &mut Connection, request: impl Fn(Frame) -> Frame) -> Vec<Vec<u64>> {
    let mut responses = Vec::new();
    let mut offset = 0;
    while offset < MESSAGES {
        let response = connection.call(request(pull(offset).with("maxMsgNums", 32))).await;
        assert_ne!(response.code, NOT_FOUND, "at {offset}");

        let next = response.fields["nextBeginOffset"].parse().expect("a number");
        assert!(offset < next, "{response:?}");
        offset = next;

        let ids = records(response.body).into_iter().map(|it| it.properties["UNIQ_KEY"].parse());
        responses.push(ids.collect::<Result<Vec<_>, _>>().expect("numbers"));
    }

    responses.retain(|numbers| !numbers.is_empty());
    responses
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sparse_filter_gets_each_match_once_in_few_pulls_within_their_limits() {
    let cluster = Cluster::of(1).start().await;
    let mut connections =
        [started(&cluster, 0).await, open_served(cluster.nameservers[0].address).await];
    for (first, turn) in (0..MESSAGES).step_by(500).zip([0, 1].into_iter().cycle()) {
        let sent = connections[turn].ok(batch(first..first + 500)).await;
        assert_eq!(sent.fields["queueOffset"], first.to_string());
        assert_eq!(sent.fields["msgId"].split(',').count(), 500);
    }

    let by_tag = |pull: Frame| pull.with("subscription", "t7");
    let by_sql =
        |pull: Frame| pull.with("expressionType", "SQL92").with("subscription", "rest = 7");
    let matches = Vec::from_iter((0..MESSAGES).filter(|number| number % INTERVAL == 7));
    for connection in &mut connections {
        for filter in [by_tag, by_sql] {
            let found = responses(connection, filter).await;
            assert_eq!((found.concat(), found.len()), (matches.clone(), 6));

            let small = responses(connection, |pull| filter(pull).with("maxMsgBytes", 500)).await;
            assert_eq!(small.concat(), matches);
            assert!(small.iter().all(|numbers| numbers.len() <= 3), "{small:?}");
        }

        let all = |pull| by_sql(pull).with("subscription", "rest >= 0");
        let dense = responses(connection, all).await;
        assert!(dense.concat().into_iter().eq(0..MESSAGES));
        assert!(dense.iter().all(|numbers| numbers.len() <= 32));
    }
    cluster.finish().await;
}
