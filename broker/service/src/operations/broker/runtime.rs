//! This node's runtime statistics for `brokerStatus`, under RocketMQ's names where they exist.

use gateway_core::transport::Transport;
use proto::clock::wall_now;

use super::{Broker, seen_brokers};
use crate::machine::Series;
use crate::monitoring::rates::{Rates, Windows};
use crate::monitoring::standby;

/// The key of the kernel's boot id, which all brokers on a machine share.
pub const MACHINE_ID: &str = "machineId";

impl Broker {
    /// The runtime statistics, sorted by name.
    pub fn runtime(&self) -> Vec<(&'static str, String)> {
        let status = self.replica.status();
        let kept = self.view.retention_stats();
        let rates = self.replica.metrics.rates();
        let index = |index: Option<raft::LogIndex>| index.map_or(0, |index| index.0);
        let span = self.replica.group.log_span().map_or(0..0, |span| span.start.0..span.end.0);
        let space = self.replica.disk.space();
        let unresolved = self.view.unresolved();
        let put = rates.put();
        let got = rates.got();
        let average = put.bytes.checked_div(put.messages).unwrap_or(0);
        let member = |member: &raft::Member| format!("{}={}", member.node_id, member.raft_addr);
        let members: Vec<String> = status.members.iter().map(member).collect();
        let round_trips = self.replica.group.round_trips().into_iter();
        let round_trips: Vec<_> = round_trips
            .map(|(id, round_trip)| format!("{id}={}", round_trip.as_micros()))
            .collect();
        // Lock once: one statement must not lock the registry twice.
        let (consumers, producers) = {
            let clients = self.clients.registry();
            let consumers = clients.iter().filter(|(_, client)| client.group.is_some()).count();
            (consumers, clients.iter().count() - consumers)
        };
        let classic = self.classic_counts();
        let consumers = consumers + classic.all_consumers;
        let producers = producers + classic.application_producers;
        let applied_end = self.view.read(|state| state.applied_end);
        let unapplied = applied_end.filter(|_| status.applied < status.last);
        let unapplied = unapplied.map_or(0, |end| span.end.saturating_sub(end.0));
        let now = self.view.now();
        let timer_late = self.view.next_timer().map_or(0, |due| now.since(due).as_secs());
        let mut table = vec![
            ("bootTimestamp", rates.started().0.to_string()),
            ("brokerActive", status.role.is_leader().to_string()),
            ("brokerVersionDesc", concat!("RaftMQ ", env!("CARGO_PKG_VERSION")).to_owned()),
            ("commitLogDirCapacity", space.total.to_string()),
            ("commitLogDirFree", space.free.to_string()),
            ("commitLogDiskRatio", percent(space.used_percent())),
            ("commitLogDiskStatus", self.replica.disk.status().to_owned()),
            ("commitLogMaxOffset", span.end.to_string()),
            ("commitLogMinOffset", span.start.to_string()),
            ("consumerClients", consumers.to_string()),
            ("consumerGroups", self.view.group_count().to_string()),
            ("dispatchBehindBytes", unapplied.to_string()),
            (
                "dispatchBehindEntries",
                (index(status.committed) - index(status.applied).min(index(status.committed)))
                    .to_string(),
            ),
            ("earliestMessageTimeStamp", kept.since.map_or(0, |since| since.0).to_string()),
            ("featureLevel", self.view.level().to_string()),
            ("getMessageSizeTotal", got.bytes.to_string()),
            ("getMessageTimesTotal", got.messages.to_string()),
            ("longPolls", self.replica.waiting.len().to_string()),
            ("producerClients", producers.to_string()),
            ("putMessageAverageSize", average.to_string()),
            ("putMessageSizeTotal", put.bytes.to_string()),
            ("putMessageTimesTotal", put.messages.to_string()),
            ("raftApplied", index(status.applied).to_string()),
            ("raftCommitted", index(status.committed).to_string()),
            ("raftLast", index(status.last).to_string()),
            ("raftLeader", status.leader.map_or_else(String::new, |node| node.to_string())),
            ("raftMembers", members.join(",")),
            ("raftPurged", index(status.purged).to_string()),
            ("raftRole", status.role.kind.as_str().to_owned()),
            ("raftRoundTripMicros", round_trips.join(",")),
            ("raftTerm", status.term.to_string()),
            ("runtime", runtime(proto::clock::millis(wall_now().since(rates.started())))),
            ("sendBytesInProgress", self.send.send_budget.used().to_string()),
            ("timerPending", self.view.timers_pending().to_string()),
            ("timerReadBehind", timer_late.to_string()),
            ("topics", self.view.topic_count().to_string()),
            ("transactionsParked", unresolved.parked.to_string()),
            ("transactionsPending", unresolved.pending.to_string()),
            ("unsyncedBytes", self.replica.group.unsynced_bytes().to_string()),
        ];
        let expiry = self.replica.metrics.transport.get().and_then(Transport::certificate_expiry);
        table.extend(expiry.map(|time| ("certificateExpiry", time.0.to_string())));
        let name_servers = self.replica.metrics.name_servers.entries().into_iter();
        table.extend(name_servers.filter(|(_, value)| !value.is_empty()));
        table.extend(raft::BootId::current().map(|id| (MACHINE_ID, format!("{:032x}", id.0))));
        table.extend(seen_brokers::runtime_entry(self.replica.effective_config()));
        table.extend(standby::entries(&self.replica.standby_status()));
        table.extend(rate_entries(rates));
        table.extend(self.replica.metrics.latency.entries());
        table.extend(
            self.replica.metrics.backup.get().into_iter().flat_map(|backup| backup.entries()),
        );
        match self.view.require_tier() {
            Ok(tier) => table.extend(tier.metrics.entries()),
            Err(error) => {
                table.extend(self.view.lacks_objects().then(|| ("tierError", error.to_string())));
            }
        }
        for (series, names) in DAYS {
            let counts = self.traffic.traffic(Some(&series)).days(&series);
            table.extend(names.into_iter().zip(counts.map(|count| count.to_string())));
        }
        table.sort_unstable();
        table
    }
}

const DAYS: [(Series, [&str; 3]); 2] = [
    (
        Series::Put,
        ["msgPutTotalYesterdayMorning", "msgPutTotalTodayMorning", "msgPutTotalTodayNow"],
    ),
    (
        Series::Got,
        ["msgGetTotalYesterdayMorning", "msgGetTotalTodayMorning", "msgGetTotalTodayNow"],
    ),
];

fn rate_entries(rates: &Rates) -> [(&'static str, String); 7] {
    let calls = |series| rates.windows(&series, |count| count.calls).0;
    let polls = calls(Series::Polls);
    let mut hits = calls(Series::Got);
    let mut misses = polls;
    for (hits, misses) in hits.iter_mut().zip(&mut misses) {
        // A response with first and repeated deliveries is counted as two.
        *hits = hits.min(*misses);
        *misses -= *hits;
    }
    let of_minute = |series| format!("{:.1}", rates.windows(&series, |count| count.messages).0[1]);
    [
        ("putTps", windows(rates.put_windows())),
        ("getFoundTps", windows(rates.got_windows())),
        ("getHitTps", windows(Windows(hits))),
        ("getMissTps", windows(Windows(misses))),
        ("getTotalTps", windows(Windows(polls))),
        ("timerEnqueueTps", of_minute(Series::Delayed)),
        ("timerDequeueTps", of_minute(Series::Fired)),
    ]
}

/// Formats the 10 s, 1 min and 10 min rates as RocketMQ does.
fn windows(Windows([ten_seconds, minute, ten_minutes]): Windows) -> String {
    format!("{ten_seconds:.1} {minute:.1} {ten_minutes:.1}")
}

fn percent(percent: u64) -> String {
    format!("{}.{:02}", percent / 100, percent % 100)
}

/// Formats an uptime as RocketMQ does.
fn runtime(ms: u64) -> String {
    let seconds = ms / 1000;
    let minutes = seconds / 60;
    let hours = seconds / 3600;
    let days = seconds / 86_400;
    format!(
        "[ {days} days, {} hours, {} minutes, {} seconds ]",
        hours % 24,
        minutes % 60,
        seconds % 60
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_written_as_rocketmq_writes_them() {
        assert_eq!(windows(Windows([1.0, 2.25, 0.0])), "1.0 2.2 0.0");
        assert_eq!(percent(7), "0.07");
        assert_eq!(runtime(90_061_000), "[ 1 days, 1 hours, 1 minutes, 1 seconds ]");
    }
}
