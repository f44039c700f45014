//! The authentication of frame connections.

use std::io::{Read, Write};
use std::net::TcpStream;

use prost::Message;

use crate::support::{Cluster, TIMEOUT, secret};

#[derive(Message)]
struct Opening {
    #[prost(btree_map = "string, string", tag = "1")]
    metadata: std::collections::BTreeMap<String, String>,
}

/// Whether node 1 accepts an unsigned opening for `group`.
fn accepts(cluster: &Cluster, purpose: u8, group: &str) -> bool {
    let fields = [
        ("from", "2"),
        ("to", "1"),
        ("broker", "broker-a"),
        ("group", group),
        ("nonce", "00"),
        ("wire", "1-1"),
    ];
    let metadata = fields.map(|(name, value)| (format!("raftmq-{name}"), value.to_owned())).into();
    let opening = Opening { metadata }.encode_to_vec();
    let length = u32::try_from(opening.len()).unwrap().to_be_bytes();
    let mut socket = TcpStream::connect(cluster.raft_addr(1)).unwrap();
    socket.set_read_timeout(Some(TIMEOUT)).unwrap();
    socket.write_all(&[&[purpose], &length[..], &opening].concat()).unwrap();
    let mut echo = [0];
    socket.read(&mut echo).unwrap() == 1 && echo == [purpose]
}

#[test]
fn a_frame_connection_needs_the_group_and_its_secret() {
    for secret in [None, secret("0123456789abcdef")] {
        let mut cluster = Cluster::new(2);
        for node in cluster.nodes.values_mut() {
            node.config.secret.clone_from(&secret);
        }
        cluster.start_all();
        let group = cluster.nodes[&cluster.leader()].status().group_id.unwrap().to_string();
        for purpose in [0xa1, 0xa2] {
            assert_eq!(accepts(&cluster, purpose, &group), secret.is_none());
            assert!(!accepts(&cluster, purpose, "another"));
        }
    }
}
