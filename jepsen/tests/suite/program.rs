//! Tests of the `jepsen` binary: its output, files and exit codes.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use jepsen::checker::{Results, Slice, Validity};
use jepsen::history::{Call, Message, Observation, Workload};
use serde_json::Value;

use crate::edit::Edit;
use crate::mutations::recorded;
use crate::world::{History, SECOND};

fn jepsen(args: &[&str]) -> Output {
    Command::new(env!("CARGO_BIN_EXE_jepsen")).args(args).output().expect("the binary runs")
}

fn text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Writes a history and its plan as a run directory.
fn store(history: &History, dir: &Path) {
    fs::create_dir_all(dir).unwrap();
    fs::write(dir.join("test.json"), serde_json::to_string(&history.plan).unwrap()).unwrap();
    let lines: Vec<String> = history.events.iter().map(|e| e.to_line() + "\n").collect();
    fs::write(dir.join("history.jsonl"), lines.concat()).unwrap();
}

fn with_phantom() -> History {
    let mut edit = Edit::of(&recorded(Workload::Queue));
    edit.deliver(20 * SECOND, "audit", 0, Message::new(99, 1), None);
    edit.close()
}

fn path(dir: &Path) -> &str {
    dir.to_str().unwrap()
}

/// Whether all elements are closed and properly nested.
fn balanced(page: &str) -> bool {
    let mut open: Vec<&str> = Vec::new();
    for tag in page.split('<').skip(1) {
        let (tag, _) = tag.split_once('>').expect("a tag that ends");
        let name = tag.split([' ', '/']).next().unwrap_or_default();
        if let Some(closed) = tag.strip_prefix('/') {
            if open.pop() != Some(closed) {
                return false;
            }
        } else if !tag.ends_with('/') && !matches!(name, "!doctype" | "meta") {
            open.push(name);
        }
    }
    open.is_empty()
}

#[test]
fn a_valid_run_passes_and_gets_results_and_a_report() {
    let dir = tempfile::tempdir().unwrap();
    store(&recorded(Workload::Log), dir.path());
    let output = jepsen(&["check", path(dir.path())]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    assert!(text(&output).ends_with("1 passed, 0 failed, 0 skipped\n"), "{}", text(&output));
    let results = fs::read_to_string(dir.path().join("results.json")).unwrap();
    let results: Results = serde_json::from_str(&results).unwrap();
    assert_eq!(results.valid, Validity::Valid);
    assert_eq!(results.recoveries.len(), 3);
    assert!(results.recoveries.iter().all(|r| 600 < r.gap_ms && r.allowed_ms == Some(1_500)));
    let page = fs::read_to_string(dir.path().join("report.html")).unwrap();
    for part in ["Leaders", "Latency", "Rate", "Messages", "Lag", "Recovery", "Checkers"] {
        assert!(page.contains(&format!("<h2>{part} ")) || page.contains(&format!("<h2>{part}<")));
    }
    assert!(balanced(&page));
    assert!(!page.contains("<script") && !page.contains("http"), "self-contained");
    assert!(!dir.path().join("anomalies").exists());
}

#[test]
fn an_anomaly_fails_and_is_reported_with_its_excerpt_and_command() {
    let dir = tempfile::tempdir().unwrap();
    store(&with_phantom(), dir.path());
    fs::create_dir(dir.path().join("anomalies")).unwrap();
    fs::write(dir.path().join("anomalies/stale.json"), "{}").unwrap();
    let output = jepsen(&["check", path(dir.path())]);
    assert_eq!(output.status.code(), Some(1));
    assert!(text(&output).contains("phantom: 1"), "{}", text(&output));
    assert!(text(&output).ends_with("0 passed, 1 failed, 0 skipped\n"));
    let files: Vec<_> = fs::read_dir(dir.path().join("anomalies")).unwrap().flatten().collect();
    assert_eq!(files.len(), 1, "the files of an earlier check are removed");
    let slice = fs::read_to_string(files[0].path()).unwrap();
    let slice: Slice = serde_json::from_str(&slice).unwrap();
    assert_eq!(slice.lines.len(), slice.own.len());
    assert_eq!(slice.own.iter().filter(|own| **own).count(), 2, "invocation and completion");
    let (at, _) = slice.own.iter().enumerate().rfind(|(_, own)| **own).unwrap();
    assert!(slice.lines[at].contains(&Message::new(99, 1).0.to_string()));
    assert!(10 < slice.lines.len(), "with its neighbours");
    let page = fs::read_to_string(dir.path().join("report.html")).unwrap();
    assert!(balanced(&page));
    assert!(page.contains("<h3>phantom") && page.contains("class=\"own\""));
    assert!(page.contains("jepsen run -w queue -n kill --seed 7"));
}

#[test]
fn an_unknown_run_exits_with_2_and_a_broken_history_with_3() {
    let dir = tempfile::tempdir().unwrap();
    let doubt = dir.path().join("doubt");
    let broken = dir.path().join("broken");
    let mut edit = Edit::of(&recorded(Workload::Queue));
    edit.events().retain(|event| !event.to_line().contains("drained_group"));
    store(&edit.close(), &doubt);
    let output = jepsen(&["check", path(&doubt)]);
    assert_eq!(output.status.code(), Some(2));
    assert!(text(&output).contains("was not drained"), "{}", text(&output));

    store(&recorded(Workload::Meta), &broken);
    let history = fs::read_to_string(broken.join("history.jsonl")).unwrap();
    fs::write(broken.join("history.jsonl"), &history[..history.len() - 5]).unwrap();
    let output = jepsen(&["check", path(&broken)]);
    assert_eq!(output.status.code(), Some(3));
    assert!(String::from_utf8_lossy(&output.stderr).contains("is not a valid event"));

    let output = jepsen(&["check", path(&doubt), path(&broken)]);
    assert_eq!(output.status.code(), Some(3), "the worse of the two");
    assert!(text(&output).ends_with("0 passed, 2 failed, 0 skipped\n"));
}

#[test]
fn checkers_can_be_selected_and_wrong_usage_exits_with_64() {
    let dir = tempfile::tempdir().unwrap();
    store(&with_phantom(), dir.path());
    let output = jepsen(&["check", path(dir.path()), "--checker", "queue,replicas"]);
    assert_eq!(output.status.code(), Some(0), "the message checker did not run: {output:?}");
    assert!(!dir.path().join("results.json").exists(), "a partial check writes no results");
    let output = jepsen(&["check", path(dir.path()), "--checker", "txn"]);
    assert_eq!(output.status.code(), Some(2), "no checker applies: {output:?}");
    let output = jepsen(&["check", path(dir.path()), "--checker", "horoscope"]);
    assert_eq!(output.status.code(), Some(64));
    assert_eq!(jepsen(&["chekc"]).status.code(), Some(64));
    assert_eq!(jepsen(&["--help"]).status.code(), Some(0));
    let output = jepsen(&["check", path(dir.path()), "--dry-run", "--json"]);
    let results: Results = serde_json::from_str(&text(&output)).unwrap();
    assert_eq!(results.valid, Validity::Invalid);
}

#[test]
fn the_index_lists_all_runs() {
    let dir = tempfile::tempdir().unwrap();
    let good = dir.path().join("offset/kill/1");
    let bad = dir.path().join("queue/kill/7");
    store(&recorded(Workload::Offset), &good);
    store(&with_phantom(), &bad);
    jepsen(&["check", path(&good), path(&bad)]);
    let output = jepsen(&["index", path(dir.path())]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let page = fs::read_to_string(dir.path().join("index.html")).unwrap();
    assert!(balanced(&page));
    assert!(page.contains("href=\"offset/kill/1/report.html\""));
    assert!(page.contains("1 valid, 1 invalid, 0 unknown") && page.contains("1 phantom"));
}

#[test]
fn a_history_is_checked_despite_a_harness_failure() {
    let broken = |history: &History| {
        let mut edit = Edit::of(history);
        edit.observe(Observation::Harness { what: "n2 did not end".into() });
        edit.close()
    };
    for (history, code) in [(recorded(Workload::Log), 3), (with_phantom(), 1)] {
        let dir = tempfile::tempdir().unwrap();
        store(&broken(&history), dir.path());
        let output = jepsen(&["check", path(dir.path())]);
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        assert!(text(&output).contains("n2 did not end"), "{}", text(&output));
        let results = fs::read_to_string(dir.path().join("results.json")).unwrap();
        let results: Results = serde_json::from_str(&results).unwrap();
        assert_eq!(results.harness.as_deref(), Some("n2 did not end"));
    }
}

#[test]
fn the_porcupine_export_has_all_but_failed_operations() {
    let dir = tempfile::tempdir().unwrap();
    let history = recorded(Workload::Offset);
    store(&history, dir.path());
    let output = jepsen(&["export", path(dir.path()), "--format", "porcupine"]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let all: Vec<Value> = serde_json::from_str(&text(&output)).unwrap();
    let record = Edit::of(&history).record;
    assert_eq!(all.len(), record.ops.iter().filter(|op| !op.is_failed()).count());
    let open = all.iter().filter(|op| op["Return"] == i64::MAX).count();
    let unknown = record.ops.iter().filter(|op| !op.is_ok() && !op.is_failed()).count();
    assert!(0 < unknown);
    assert_eq!(open, unknown);
    let query = all.iter().find(|op| op["Input"]["f"] == "query").unwrap();
    assert!(query["Output"]["offset"].is_u64() || query["Output"]["offset"].is_null());
    assert!(query["Call"].as_i64() < query["Return"].as_i64());
}

#[test]
fn edn_has_a_map_for_each_event() {
    let dir = tempfile::tempdir().unwrap();
    let history = recorded(Workload::Queue);
    store(&history, dir.path());
    let file = dir.path().join("history.edn");
    let output = jepsen(&["export", path(dir.path()), "--format", "edn", "--output", path(&file)]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let edn = fs::read_to_string(file).unwrap();
    assert_eq!(edn.lines().count(), history.events.len());
    let leader = edn.lines().next().unwrap();
    for part in [":index 0", ":process :observer", ":type :info", ":f :leader", ":node \"n1\""] {
        assert!(leader.contains(part), "{leader}");
    }
    assert!(edn.contains(":f :change-invisible") && edn.contains(":group \"audit\""));
    assert!(edn.lines().all(|l| l.matches('{').count() == l.matches('}').count()));
}

#[test]
fn elle_gets_lists_that_only_grow() {
    let dir = tempfile::tempdir().unwrap();
    store(&recorded(Workload::Broadcast), dir.path());
    let output = jepsen(&["export", path(dir.path()), "--format", "elle"]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let lines: Vec<Value> = serde_json::from_str(&text(&output)).unwrap();
    let mut longest: Vec<Vec<Value>> = vec![Vec::new(); 2];
    let mut reads = 0;
    for (index, line) in lines.iter().enumerate() {
        assert_eq!(line["index"], index);
        let step = &line["value"][0];
        if step[0] == "r" && line["type"] == "ok" {
            reads += 1;
            let key = usize::try_from(step[1].as_u64().unwrap()).unwrap();
            let list = step[2].as_array().unwrap();
            let shared = list.len().min(longest[key].len());
            assert_eq!(list[..shared], longest[key][..shared], "one is a prefix of the other");
            if longest[key].len() < list.len() {
                longest[key].clone_from(list);
            }
        }
    }
    assert!(20 < reads && longest.iter().all(|list| 100 < list.len()), "{reads} reads");
    let appended = lines.iter().filter(|l| l["value"][0][0] == "append" && l["type"] == "ok");
    let missing = appended
        .map(|l| (l["value"][0][1].as_u64().unwrap(), &l["value"][0][2]))
        .filter(|(key, id)| !longest[usize::try_from(*key).unwrap()].contains(id));
    assert_eq!(missing.count(), 0, "every acknowledged append is in the list");
}

#[test]
fn an_elle_read_has_all_earlier_appends() {
    for workload in [Workload::Log, Workload::Broadcast, Workload::Idem] {
        let dir = tempfile::tempdir().unwrap();
        store(&recorded(workload), dir.path());
        let output = jepsen(&["export", path(dir.path()), "--format", "elle"]);
        let lines: Vec<Value> = serde_json::from_str(&text(&output)).unwrap();
        // The appends acknowledged so far, and their number when each process invoked its read.
        let mut appended: Vec<(&Value, &Value)> = Vec::new();
        let mut known: BTreeMap<u64, usize> = BTreeMap::new();
        for line in &lines {
            let process = line["process"].as_u64().unwrap();
            for step in line["value"].as_array().unwrap() {
                match (step[0].as_str().unwrap(), line["type"].as_str().unwrap()) {
                    ("append", "ok") => appended.push((&step[1], &step[2])),
                    ("r", "invoke") => _ = known.insert(process, appended.len()),
                    ("r", "ok") => {
                        let list = step[2].as_array().unwrap();
                        let before = appended[..known[&process]].iter();
                        let mut missing =
                            before.filter(|(key, id)| **key == step[1] && !list.contains(id));
                        assert_eq!(missing.next(), None, "{workload:?}: {process} missed it");
                    }
                    _ => {}
                }
            }
        }
        assert!(!appended.is_empty());
    }
}

#[test]
fn edn_uses_the_log_and_register_operations_of_jepsen() {
    let exported = |workload| {
        let dir = tempfile::tempdir().unwrap();
        store(&recorded(workload), dir.path());
        text(&jepsen(&["export", path(dir.path()), "--format", "edn"]))
    };
    let log = exported(Workload::Log);
    for part in [":f :send, ", "[:send 0 [", "[[:poll]]", "[[:poll {0 [[", ":f :assign, :value []"]
    {
        assert!(log.contains(part), "{part}");
    }
    for (nth, line) in log.lines().enumerate() {
        assert!(line.contains(&format!(":index {nth}, ")), "{line}");
    }
    let offsets = exported(Workload::Offset);
    for part in [":f :write, ", "[\"billing/0\" nil]", ":value [\"billing/0\" 1"] {
        assert!(offsets.contains(part), "{part}");
    }
    let settings = exported(Workload::Meta);
    assert!(
        settings.lines().any(|line| line.contains(":f :cas, ") && line.contains(":type :fail"))
    );
}

#[test]
fn a_retried_send_is_one_append_for_elle() {
    let dir = tempfile::tempdir().unwrap();
    let history = recorded(Workload::Idem);
    store(&history, dir.path());
    let output = jepsen(&["export", path(dir.path()), "--format", "elle"]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let lines: Vec<Value> = serde_json::from_str(&text(&output)).unwrap();
    let steps = |kind: &'static str, what: &'static str| {
        let lines = lines.iter().filter(move |line| line["type"] == kind);
        lines.flat_map(|line| line["value"].as_array().unwrap()).filter(move |s| s[0] == what)
    };
    let appends: Vec<&Value> = steps("invoke", "append").map(|step| &step[2]).collect();
    let once: BTreeSet<u64> = appends.iter().map(|id| id.as_u64().unwrap()).collect();
    let sends = Edit::of(&history).all(|op| matches!(op.call, Call::Send { .. })).len();
    assert_eq!(appends.len(), once.len(), "each of them once");
    assert!(appends.len() < sends, "some were sent again");
    let refused: Vec<&Value> = steps("fail", "append").map(|step| &step[2]).collect();
    let read: Vec<&Value> = steps("ok", "r").flat_map(|step| step[2].as_array().unwrap()).collect();
    assert!(!read.is_empty() && !refused.iter().any(|id| read.contains(id)));
}

#[test]
fn the_doctor_probes_the_requirements_of_faults() {
    let output = jepsen(&["doctor", "--json"]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let found: Value = serde_json::from_str(&text(&output)).unwrap();
    assert!(0 < found["machine"]["cores"].as_u64().unwrap());
    let abilities = found["abilities"].as_array().unwrap();
    let names: Vec<&str> = abilities.iter().map(|a| a["name"].as_str().unwrap()).collect();
    for name in ["root", "network name spaces", "nftables", "loop devices", "FUSE", "libfaketime"] {
        assert!(names.contains(&name), "{names:?}");
    }
    for ability in abilities {
        let has_detail = !ability["detail"].as_str().unwrap().is_empty();
        assert!(has_detail, "{ability} has no detail");
    }
    let output = jepsen(&["doctor"]);
    assert!(text(&output).contains("cores") && text(&output).contains("partitions"));
}
