//! The size of `/metrics`.

use std::io::read_to_string;

use flate2::read::GzDecoder;
use proto::admin::change_request::Change;
use tests::cluster::{CATCH_UP, DRAIN};
use tests::node::Node;
use tests::{Cluster, eventually, http};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::apply;

async fn send_and_consume(cluster: &Cluster) {
    cluster.topic("orders", 1).await;
    cluster.producer("orders").send(5, 1).await;
    cluster.consumer("billing", "orders").receives_everything(DRAIN).await;
}

/// The number of series that contain `text`.
async fn series(node: &Node, text: &str) -> usize {
    let page = http::get_async(node.addresses.metrics, "/metrics").await.expect("a scrape");
    http::samples(&page).filter(|(series, _)| series.contains(text)).count()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_former_leader_drops_the_series_of_deleted_groups_and_topics() {
    let cluster = Cluster::of(3).set("auto_create_topics", "false").start().await;
    send_and_consume(&cluster).await;
    let (former, before) = cluster.leader().await;
    former.pause();
    cluster.leader_after(before.term).await;
    former.resume();
    for (change, label) in [
        (Change::DeleteGroup("billing".into()), "consumer_group=\"billing\""),
        (Change::DeleteTopic("orders".into()), "topic=\"orders\""),
    ] {
        let count = async || {
            let counts = cluster.nodes.iter().map(|node| series(node, label));
            futures::future::join_all(counts).await.into_iter().sum::<usize>()
        };
        assert_ne!(count().await, 0, "{label}");
        apply(&cluster, change).await;
        eventually("no series is left", CATCH_UP, async || match count().await {
            0 => Ok(()),
            left => Err(format!("{left} with {label}")),
        })
        .await;
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn metrics_detail_selects_the_series() {
    for (detail, of_topic, cuts) in [("full", 22, 11), ("compact", 13, 11), ("node", 0, 0)] {
        let cluster = Cluster::of(1).set("metrics_detail", detail).start().await;
        send_and_consume(&cluster).await;
        let node = &cluster.nodes[0];
        let retries = series(node, "is_retry=\"true\"").await;
        assert_eq!(series(node, "topic=\"orders\"").await - retries, of_topic, "{detail}");
        assert_eq!(series(node, "raftmq_metrics_omitted").await, cuts, "{detail}");
        assert_eq!(series(node, "rocketmq_topic_number").await, 1, "{detail}");
        cluster.finish().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn both_servers_compress_metrics_on_request() {
    const REQUEST: &[u8] =
        b"GET /metrics HTTP/1.1\r\nHost: x\r\nAccept-Encoding: gzip\r\nConnection: close\r\n\r\n";
    let cluster = Cluster::of(1).start().await;
    for address in [cluster.nodes[0].addresses.metrics, cluster.nameservers[0].metrics] {
        let mut socket = TcpStream::connect(address).await.expect("it listens");
        socket.write_all(REQUEST).await.expect("an open connection");
        let mut response = Vec::new();
        socket.read_to_end(&mut response).await.expect("a response");
        let end = response.windows(4).position(|it| it == b"\r\n\r\n").expect("headers");
        let (headers, body) = response.split_at(end + 4);
        assert!(String::from_utf8_lossy(headers).contains("content-encoding: gzip"));
        let text = read_to_string(GzDecoder::new(body)).expect("gzip");
        assert!(text.ends_with("# EOF\n") && body.len() < text.len(), "{}: {text}", body.len());
    }
    cluster.finish().await;
}
