//! Parsers of settings. An error says what is expected.

use std::{ops::RangeInclusive, time::Duration};

use humantime_serde::re::humantime::{format_duration, parse_duration};
use proto::{
    address::{check_address, split_list},
    limits::PULL_BATCH,
    units::parse_size,
};
use raft::NodeId;

use super::{Reads, RequestMode};

pub(super) fn reads(text: &str) -> Result<Reads, String> {
    match text {
        "replica" => Ok(Reads::Replica),
        "leader" => Ok(Reads::Leader),
        "follower" => Ok(Reads::Follower),
        _ => Err("expected replica, leader or follower".to_owned()),
    }
}

pub(super) fn request_mode(text: &str) -> Result<RequestMode, String> {
    match text.to_ascii_uppercase().as_str() {
        "PULL" => Ok(RequestMode::Pull),
        "POP" => Ok(RequestMode::Pop),
        _ => Err("expected PULL or POP".to_owned()),
    }
}

pub(super) fn pull_batch(text: &str) -> Result<usize, String> {
    let count = text.parse().ok().filter(|count| (1..=PULL_BATCH).contains(count));
    count.ok_or_else(|| format!("expected 1 to {PULL_BATCH}"))
}

pub(super) fn cache_size(text: &str) -> Result<usize, String> {
    Some(parse_size(text)?)
        .filter(|size| *size >= 16 << 20)
        .ok_or_else(|| "expected at least 16MiB".to_owned())
}

pub(super) fn upload_rate(text: &str) -> Result<u64, String> {
    Some(parse_size(text)?)
        .filter(|rate| *rate == 0 || *rate >= 64 << 10)
        .ok_or_else(|| "expected 0, or at least 64KiB".to_owned())
}

pub(super) fn addresses(text: &str) -> Result<Vec<String>, String> {
    let addresses = split_list(text).filter(|address| !address.is_empty());
    addresses.map(|address| check_address(address).map(|()| address.to_owned())).collect()
}

pub(super) fn node_ids(text: &str) -> Result<Vec<NodeId>, String> {
    let ids = text.split_terminator(',').map(|id| id.trim().parse().map(NodeId));
    ids.collect::<Result<_, _>>().map_err(|_| "expected node ids such as 4,5".to_owned())
}

pub(super) fn optional<T>(
    text: &str,
    parse: fn(&str) -> Result<T, String>,
) -> Result<Option<T>, String> {
    (!text.is_empty()).then(|| parse(text)).transpose()
}

pub(super) fn duration(text: &str, range: RangeInclusive<Duration>) -> Result<Duration, String> {
    parse_duration(text).ok().filter(|time| range.contains(time)).ok_or_else(|| {
        let min = format_duration(*range.start());
        let max = format_duration(*range.end());
        format!("expected a duration from {min} to {max}")
    })
}
