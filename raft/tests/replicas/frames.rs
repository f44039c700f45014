//! Frame connections: authentication, and peers that do not support them.

use std::ffi::OsString;
use std::io::{self, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::sync::Arc;

use commitlog::{CommitLog, Disk, Identity, Recovered};
use futures::future::BoxFuture;
use prost::Message;
use raft::{NodeId, Platform, Port};
use tonic::transport::server::Router;
use tonic::transport::{Channel, Endpoint, Error};

use crate::support::{Cluster, TIMEOUT, eventually, secret};

/// A platform or port with only the methods of the released traits.
#[derive(Debug)]
struct GrpcOnly<T>(T);

impl Platform for GrpcOnly<Arc<dyn Platform>> {
    fn listen<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<Box<dyn Port>>> {
        Box::pin(async { Ok(Box::new(GrpcOnly(self.0.listen(addr).await?)) as Box<dyn Port>) })
    }

    fn channel(&self, peer: &Endpoint) -> Channel {
        self.0.channel(peer)
    }

    fn dial<'a>(&'a self, addr: &'a str) -> BoxFuture<'a, io::Result<()>> {
        self.0.dial(addr)
    }

    fn log_files(&self, dir: &Path) -> io::Result<Vec<OsString>> {
        self.0.log_files(dir)
    }

    fn log_disk(&self, dir: &Path) -> io::Result<Arc<dyn Disk>> {
        self.0.log_disk(dir)
    }

    fn open_log(
        &self,
        config: commitlog::Config,
        disk: Arc<dyn Disk>,
        identity: Identity,
    ) -> Result<(CommitLog, Recovered), commitlog::Error> {
        self.0.open_log(config, disk, identity)
    }
}

impl Port for GrpcOnly<Box<dyn Port>> {
    fn serve(
        self: Box<Self>,
        calls: Router,
        stop: BoxFuture<'static, ()>,
    ) -> BoxFuture<'static, Result<(), Error>> {
        self.0.serve(calls, stop)
    }
}

#[test]
fn a_peer_without_frames_follows_and_leads() {
    let mut cluster = Cluster::new(2);
    let config = &mut cluster.node(2).config;
    config.platform = Arc::new(GrpcOnly(config.platform.clone()));
    cluster.start_all();
    for id in [1, 2] {
        eventually("it leads", || {
            let leader = &cluster.nodes[&cluster.leader()];
            leader.runtime().block_on(leader.group().transfer_leader(Some(NodeId(id)))).ok()
        });
        cluster.propose("x");
        cluster.nodes[&id].read_barrier().unwrap();
    }
    assert_eq!(cluster.converged().commands.len(), 2);
}

#[derive(Message)]
struct Opening {
    #[prost(btree_map = "string, string", tag = "1")]
    metadata: std::collections::BTreeMap<String, String>,
}

/// Whether node 1 accepts an unsigned opening for `group`.
fn accepts(cluster: &Cluster, purpose: u8, group: &str) -> bool {
    let fields =
        [("from", "2"), ("to", "1"), ("broker", "broker-a"), ("group", group), ("nonce", "00")];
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
        let mut cluster = Cluster::new(1);
        cluster.node(1).config.secret.clone_from(&secret);
        cluster.start_all();
        let group = cluster.nodes[&cluster.leader()].status().group_id.unwrap().to_string();
        for purpose in [0xa1, 0xa2] {
            assert_eq!(accepts(&cluster, purpose, &group), secret.is_none());
            assert!(!accepts(&cluster, purpose, "another"));
        }
    }
}
