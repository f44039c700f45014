//! Tests when applied changes reach the store.

use std::sync::Arc;

use commitlog::position::{LogId, LogOffset};
use proto::{QueueId, QueueOffset};
use raft::{Entry, Payload, StateMachine};

use super::adapter::Machine;
use super::script::{append, config, message, put_topic, topic};
use super::table::Command;
use crate::{machine::base::Frontier, machine::queues::NewMessage, store::memory::Memory};

fn open(kv: &Arc<Memory>) -> Machine {
    Machine::open(kv.clone(), 1 << 30, |_| {}).unwrap()
}

fn apply(machine: &mut Machine, index: u64, command: &Command) {
    apply_at(machine, index, 0, command);
}

fn apply_at(machine: &mut Machine, index: u64, stamp: u64, command: &Command) {
    let position = LogOffset(1000 * index);
    let bytes = command.encode().concat().into();
    let payload = Payload::Batch(vec![raft::Command { position, bytes }]);
    machine.apply(vec![Entry { log_id: LogId::new(1, index), stamp, payload }]).unwrap();
}

fn send(id: u64) -> Command {
    append(0, &[NewMessage { dedupe: Some(id.into()), key_hashes: vec![id], ..message("m") }])
}

fn after_sends(count: u64) -> (Arc<Memory>, Machine) {
    let kv = Arc::new(Memory::new());
    let mut machine = open(&kv);
    apply(&mut machine, 0, &put_topic("orders", config(1, 1)));
    (1..=count).for_each(|index| apply(&mut machine, index, &send(index)));
    (kv, machine)
}

fn stored_index(kv: &Memory) -> u64 {
    Frontier::load(kv).unwrap().applied.unwrap().index.0
}

#[test]
fn the_store_is_written_after_a_second_and_after_a_failed_checkpoint() {
    let (kv, mut machine) = after_sends(1);
    apply_at(&mut machine, 2, 1000, &send(2));
    apply_at(&mut machine, 3, 1999, &send(3));
    assert_eq!(stored_index(&kv), 2);
    let exists = tempfile::tempdir().unwrap();
    machine.checkpoint()(exists.path()).unwrap_err();
    apply_at(&mut machine, 4, 1999, &send(4));
    assert_eq!(stored_index(&kv), 4);
}

#[test]
fn sends_are_written_in_batches_and_with_any_rare_command() {
    let (kv, mut machine) = after_sends(5000);
    assert_eq!(stored_index(&kv), 4096);
    let mut replayed = open(&kv);
    (4097..=5000).for_each(|index| apply(&mut replayed, index, &send(index)));
    assert_eq!(replayed.state().read().digest(), machine.state().read().digest());

    apply(&mut machine, 5001, &put_topic("other", config(1, 1)));
    assert_eq!(stored_index(&kv), 5001);
}

#[test]
fn queries_and_checkpoints_include_unwritten_sends() {
    let check = |machine: &mut Machine| {
        apply(machine, machine.applied().log_id.unwrap().index.0 + 1, &send(7));
        let state = machine.state();
        let state = state.read();
        assert_eq!(state.scan(&topic(), QueueId(0), QueueOffset(0), 99).unwrap().len(), 10);
        assert_eq!(state.find_by_key(&topic(), 7, 9).unwrap(), [(QueueId(0), QueueOffset(6))]);
    };
    let (kv, mut machine) = after_sends(10);
    check(&mut machine);
    assert_eq!(stored_index(&kv), 0);

    let dir = tempfile::tempdir().unwrap();
    let copy = dir.path().join("copy");
    assert_eq!(machine.checkpoint()(&copy).unwrap().log_id, Some(LogId::new(1, 11)));
    let mut other = open(&Arc::new(Memory::new()));
    other.install(&copy).unwrap();
    assert_eq!(other.state().read().digest(), machine.state().read().digest());
    check(&mut other);
}
