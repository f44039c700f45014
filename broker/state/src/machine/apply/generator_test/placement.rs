//! Generates the keys of routes, and the commands of placements and deduplication.

use prost::Message as _;
use proto::admin::{KeyPlacement, TopicKeys};
use proto::placement::Digests;
use proto::{QueueId, Timestamp, Topic};

use super::Generator;
use crate::machine::PutFormerReaders;
use crate::machine::apply::table::Command;
use crate::machine::offsets::admissions::ReaderKey;
use crate::machine::offsets::former_readers::{FormerReader, FormerReaders};
use crate::machine::{
    AdmitReader, ConfirmPlacement, DedupKey, ExpireKeys, FinishHandover, KeyMode, KeyedSend,
    PlacedSend, RecordPurge, RouteKeys, SendKey, Sends, TopicConfig, writable_hosts,
};
use crate::store::TopicId;

impl Generator<'_> {
    /// Keys that fit the route, as a leader checks.
    pub(super) fn route_keys(&mut self, topic: &Topic, config: &TopicConfig) -> Option<RouteKeys> {
        let hosts = writable_hosts(config);
        let known =
            self.state.catalog.placement_history(topic).and_then(|history| history.placement());
        let mut keys = TopicKeys {
            placement: Some(match known {
                Some(placement) => placement.changed(hosts, config.version)?,
                None => KeyPlacement::initial(hosts)?,
            }),
            ..Default::default()
        };
        if !self.one_in(4) {
            let settings = keys.deduplication.get_or_insert_default();
            settings.key = self.one_of(["id", "id", "keys"]).to_owned();
            settings.window_ms = self.u64(60_000);
            settings.max_keys = self.u64(6);
            settings.refuse_conflicts = self.one_in(3).then_some(true);
        }
        let broker = config.placement.first()?.0.clone();
        self.one_in(2).then(|| RouteKeys { broker, encoded: keys.encode_to_vec().into() })
    }

    pub(super) fn placement(&mut self) -> Command {
        let topic = self.topic();
        let version = self.version();
        match self.below(12) {
            0 => Command::ConfirmPlacement(ConfirmPlacement { topic, version }),
            1 => {
                let reset = self.u64(0);
                Command::FinishHandover(FinishHandover {
                    group: self.group(),
                    topic,
                    version,
                    reset,
                })
            }
            2 => Command::ExpireKeys(ExpireKeys(vec![topic])),
            3 => Command::RecordPurge(RecordPurge { topic, before: Timestamp(self.u64(60_000)) }),
            4 if self.one_in(2) => self.admit_reader(),
            4 if self.one_in(2) => self.put_former_readers(),
            _ => self.placed_send(),
        }
    }

    fn admit_reader(&mut self) -> Command {
        let reader = ReaderKey {
            topic: TopicId(self.below(8)),
            queue: QueueId(self.below(4)),
            group: self.u64(2),
            is_client: self.one_in(2),
            id: self.u64(2),
        };
        Command::AdmitReader(AdmitReader { reader, fork: Timestamp(self.u64(60_000)) })
    }

    fn put_former_readers(&mut self) -> Command {
        let count = self.one_of([0, 1, FormerReaders::MAX]);
        let readers = (0..count).map(|_| FormerReader { group: self.u64(2), client: self.u64(2) });
        let readers = FormerReaders::new(readers.collect()).unwrap();
        let deleted_at = Timestamp(self.u64(60_000));
        Command::PutFormerReaders(PutFormerReaders { topic: self.topic(), deleted_at, readers })
    }

    fn send_key(&mut self) -> SendKey {
        let aliases = (0..self.one_of([0, 1, 2])).map(|_| self.below(4).into()).collect();
        SendKey {
            key: self.below(12).into(),
            coarse_key: self.below(12).into(),
            body_checksum: self.below(2),
            message_id: self.one_of(["id", "other"]).into(),
            digests: Digests { body: self.below(2).into(), content: self.below(3).into(), aliases },
        }
    }

    fn placed_send(&mut self) -> Command {
        let send = match self.send() {
            Command::Append(append) => Sends::Append(append),
            Command::AppendDelayed(append) => Sends::Delayed(append),
            Command::AppendHalf(append) => Sends::Half(append),
            other => return other,
        };
        let known = self.state.topic(send.topic()).map_or(0, |topic| topic.config().version);
        let history = self.state.catalog.placement_history(send.topic());
        let has_keys =
            history.is_some_and(|history| history.deduplication().is_some()) != self.one_in(20);
        let count = if has_keys { send.messages().len() } else { 0 };
        if self.one_in(2) {
            let keys = (0..count).map(|_| self.send_key()).collect();
            let mode = self.one_of([KeyMode::Send, KeyMode::Reinstate, KeyMode::StoredElsewhere]);
            let topic_version = self.u64(known);
            return Command::KeyedSend(KeyedSend { topic_version, mode, keys, send }.into());
        }

        let key = |_| DedupKey {
            key: self.below(12).into(),
            body_checksum: self.below(2),
            message_id: "id".into(),
        };
        let keys = (0..count).map(key).collect();
        Command::PlacedSend(PlacedSend { topic_version: self.u64(known), keys, send }.into())
    }
}
