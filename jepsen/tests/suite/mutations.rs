//! Every mutation of a valid history that violates a guarantee must be reported as the right
//! anomaly.

pub mod deliveries;
mod logs;
pub mod others;

use std::collections::BTreeMap;
use std::sync::{Mutex, OnceLock};

use jepsen::checker::{Kind, Validity};
use jepsen::history::Workload;

use crate::edit::Edit;
use crate::sound::check;
use crate::world::History;
use crate::world::runs::history;

/// A change that violates a guarantee, and the expected kind of anomaly.
pub struct Mutation {
    pub name: &'static str,
    pub workload: Workload,
    pub kind: Kind,
    pub change: fn(&mut Edit),
}

/// The cached history of a workload.
pub fn recorded(workload: Workload) -> History {
    static RECORDED: OnceLock<Mutex<BTreeMap<Workload, History>>> = OnceLock::new();
    let mut recorded = RECORDED.get_or_init(Mutex::default).lock().unwrap();
    recorded.entry(workload).or_insert_with(|| history(workload, 7)).clone()
}

fn all() -> Vec<Mutation> {
    [deliveries::mutations(), logs::mutations(), others::mutations()]
        .into_iter()
        .flatten()
        .collect()
}

#[test]
fn the_unmutated_histories_are_valid() {
    for workload in crate::world::runs::ALL {
        let results = check(&recorded(workload));
        assert_eq!(results.valid, Validity::Valid, "{results}");
    }
}

#[test]
fn each_mutation_is_reported_as_its_anomaly() {
    let mutations = all();
    assert!(60 <= mutations.len(), "only {} mutations", mutations.len());
    let mut missed = Vec::new();
    for mutation in mutations {
        let mut edit = Edit::of(&recorded(mutation.workload));
        (mutation.change)(&mut edit);
        let results = check(&edit.close());
        let found = results.kinds();
        if results.valid != Validity::Invalid || !found.contains_key(&mutation.kind) {
            let name = mutation.name;
            let kind = mutation.kind;
            let valid = results.valid;
            missed.push(format!("{name}: {kind} expected, {valid} with {found:?}"));
        }
    }
    assert!(missed.is_empty(), "{} missed:\n{}", missed.len(), missed.join("\n"));
}

#[test]
fn every_kind_of_anomaly_has_a_mutation() {
    let covered: Vec<Kind> = all().iter().map(|m| m.kind).collect();
    let without: Vec<&Kind> = Kind::ALL.iter().filter(|k| !covered.contains(k)).collect();
    assert_eq!(without, Vec::<&Kind>::new());
}
