//! Each delivered message is verified by its own checksum.

use std::{fs, io::Read, os::unix::fs::FileExt};

use commitlog::{position::LogOffset, segment_name};

use crate::{
    client::{OK, message, poll},
    harness::Node,
    pull::{pull, pull_of},
};

fn corrupt(node: &Node, body: &str) {
    let path = node.data_dir().join("raft/log").join(segment_name(LogOffset(0)));
    let file = fs::File::options().read(true).write(true).open(path).unwrap();
    let mut start = Vec::new();
    (&file).take(64 << 10).read_to_end(&mut start).unwrap();
    let at = start.windows(body.len()).position(|bytes| bytes == body.as_bytes()).unwrap();
    file.write_all_at(b"?", at as u64).unwrap();
}

#[tokio::test]
async fn a_corrupt_message_is_not_delivered_and_its_neighbour_is() {
    let node = Node::start().await;
    let client = node.client("c").await;
    client.sent(&[message("t", "id-1", "first body")]).await;
    client.sent(&[message("other", "id-2", "second body")]).await;
    // The restart empties the log's cached tail.
    let node = node.restart().await;
    let client = node.client("c").await;
    assert_eq!(pull(&client, pull_of("g", 0)).await.bodies, ["first body"]);

    corrupt(&node, "second body");
    assert_eq!(pull(&client, pull_of("g", 0)).await.bodies, ["first body"]);
    assert_eq!(client.receive(poll("h", "t")).await.bodies(), ["first body"]);
    let refused = client.receive(poll("h", "other")).await;
    assert!(refused.status.code != OK && refused.messages.is_empty(), "{refused:?}");

    corrupt(&node, "first body");
    let refused = pull(&client, pull_of("g", 0)).await;
    assert!(refused.code != OK && refused.bodies.is_empty(), "{refused:?}");
    node.stop().await;
}
