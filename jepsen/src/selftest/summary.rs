//! The results of the self-test.

use std::path::PathBuf;

use comfy_table::{Table, presets};
use serde_json::{Value, json};

use super::simulated::Found;
use super::table::{Case, Setup};
use crate::checker::{Kind, Results};
use crate::exit::{HARNESS, INVALID, UNKNOWN, VALID};

/// The result of one run.
#[derive(Debug)]
pub struct SeedResult {
    pub seed: u64,
    /// The process's exit code.
    pub code: u8,
    pub seconds: u64,
    pub judgement: Option<Results>,
    /// The directory of its results.
    pub store: PathBuf,
}

impl SeedResult {
    /// The kinds of anomalies that it found.
    #[must_use]
    pub fn kinds(&self) -> Vec<Kind> {
        self.judgement.iter().flat_map(|j| j.kinds().into_keys()).collect()
    }

    fn names(&self) -> Vec<&'static str> {
        self.kinds().into_iter().map(Kind::name).collect()
    }

    /// The verdict, with the anomalies or the directory to inspect.
    #[must_use]
    pub fn verdict(&self) -> String {
        match self.code {
            0 => "valid".into(),
            INVALID => format!("INVALID ({})", self.names().join(", ")),
            UNKNOWN => format!("unknown, see {}", self.store.display()),
            _ => format!("harness failure, see {}", self.store.display()),
        }
    }
}

#[derive(Debug)]
pub struct Outcome {
    pub case: &'static Case,
    /// The runs in order. The last one decides.
    pub tries: Vec<SeedResult>,
}

impl Outcome {
    /// Whether the last run was invalid with an expected anomaly.
    #[must_use]
    pub fn is_caught(&self) -> bool {
        self.tries.last().is_some_and(|tried| {
            tried.code == INVALID && tried.kinds().iter().any(|k| self.case.expects.contains(k))
        })
    }

    /// A one-line progress message.
    #[must_use]
    pub fn line(&self) -> String {
        let word = if self.is_caught() { "caught" } else { "NOT CAUGHT" };
        let last =
            self.tries.last().map(|tried| format!("{}, {} s", tried.verdict(), tried.seconds));
        format!("{} {word}: {}", self.case.name, last.unwrap_or_default())
    }
}

/// The results of all cases.
#[derive(Debug, Default)]
pub struct Report {
    pub outcomes: Vec<Outcome>,
    /// The control runs, without a bug.
    pub controls: Vec<(Setup, SeedResult)>,
    pub simulated: Vec<Found>,
}

impl Report {
    fn control(&self, setup: &Setup) -> Option<&SeedResult> {
        self.controls.iter().find(|(of, _)| of == setup).map(|(_, tried)| tried)
    }

    /// The exit code: 0 if all bugs and nothing else were detected; 1 if a bug was missed or a
    /// control run was invalid; 2 and 3 as for a run.
    #[must_use]
    pub fn code(&self) -> u8 {
        let uncaught = self.outcomes.iter().filter(|outcome| !outcome.is_caught());
        let ended: Vec<u8> =
            uncaught.map(|outcome| outcome.tries.last().map_or(HARNESS, |t| t.code)).collect();
        // An unfinished or inconclusive run does not count as a miss.
        let missed = ended.iter().any(|code| *code < UNKNOWN);
        let missed = missed || self.simulated.iter().any(Found::is_missed);
        let mut codes: Vec<u8> = self.controls.iter().map(|(_, tried)| tried.code).collect();
        codes.extend(ended);
        codes.extend(self.simulated.iter().map(|found| match found {
            found if found.is_broken => HARNESS,
            found if found.right_without == Some(false) => INVALID,
            _ => VALID,
        }));
        if missed {
            return INVALID;
        }
        [INVALID, HARNESS, UNKNOWN].into_iter().find(|c| codes.contains(c)).unwrap_or(0)
    }

    /// The numbers of passed and failed runs, including control runs.
    #[must_use]
    pub fn counts(&self) -> (usize, usize) {
        let caught = self.outcomes.iter().filter(|outcome| outcome.is_caught()).count();
        let valid = self.controls.iter().filter(|(_, tried)| tried.code == 0).count();
        let shown = self.simulated.iter().filter(|found| found.is_caught()).count();
        let without = self.simulated.iter().filter_map(|found| found.right_without);
        let passed = caught + valid + shown + without.clone().filter(|right| *right).count();
        let all =
            self.outcomes.len() + self.controls.len() + self.simulated.len() + without.count();
        (passed, all - passed)
    }

    pub fn sort(&mut self) {
        self.outcomes.sort_by_key(|outcome| outcome.case.name);
    }

    /// The results as a text table.
    #[must_use]
    pub fn table(&self) -> String {
        let mut table = Table::new();
        table.load_style(presets::UTF8_HORIZONTAL_ONLY);
        table.set_header(["", "bug", "run", "expected", "found", "seeds", "s", "without", ""]);
        for outcome in &self.outcomes {
            let case = outcome.case;
            let last = outcome.tries.last();
            let expected: Vec<&str> = case.expects.iter().map(|kind| kind.name()).collect();
            let without = self.control(&case.setup).map_or("", |tried| match tried.code {
                0 => "valid",
                1 => "INVALID",
                2 => "unknown",
                _ => "harness failure",
            });
            let seconds: u64 = outcome.tries.iter().map(|tried| tried.seconds).sum();
            table.add_row([
                case.name.to_owned(),
                case.what.to_owned(),
                case.setup.name(),
                expected.join(", "),
                last.map_or(String::new(), |tried| tried.names().join(", ")),
                outcome.tries.len().to_string(),
                seconds.to_string(),
                without.to_owned(),
                if outcome.is_caught() { "caught" } else { "MISSED" }.to_owned(),
            ]);
        }
        for found in &self.simulated {
            let without = found.right_without.map_or("", |is| if is { "valid" } else { "INVALID" });
            table.add_row([
                found.bug.name.to_owned(),
                found.bug.what.to_owned(),
                "simulated".to_owned(),
                found.bug.shows.join(", "),
                found.shown.clone().unwrap_or_default(),
                found.seeds.to_string(),
                found.seconds.to_string(),
                without.to_owned(),
                if found.is_caught() { "caught" } else { "MISSED" }.to_owned(),
            ]);
        }
        table.to_string()
    }

    /// The content of `selftest.json`.
    #[must_use]
    pub fn json(&self) -> Value {
        let tried = |tried: &SeedResult| {
            json!({
                "seed": tried.seed, "code": tried.code, "seconds": tried.seconds,
                "anomalies": tried.names(), "store": tried.store,
            })
        };
        let outcomes = self.outcomes.iter().map(|outcome| {
            json!({
                "name": outcome.case.name, "what": outcome.case.what,
                "run": outcome.case.setup.name(),
                "expects": outcome.case.expects.iter().map(|k| k.name()).collect::<Vec<_>>(),
                "caught": outcome.is_caught(),
                "tries": outcome.tries.iter().map(tried).collect::<Vec<_>>(),
                "without": self.control(&outcome.case.setup).map(tried),
            })
        });
        let simulated = self.simulated.iter().map(|found| {
            json!({
                "name": found.bug.name, "what": found.bug.what, "caught": found.is_caught(),
                "seed": found.seeds, "shown": found.shown, "right_without": found.right_without,
            })
        });
        json!({
            "code": self.code(),
            "cases": outcomes.collect::<Vec<_>>(),
            "simulated": simulated.collect::<Vec<_>>(),
        })
    }
}

impl Setup {
    /// The setup's name in tables and directories.
    #[must_use]
    pub fn name(&self) -> String {
        let set: String = self.set.iter().map(|set| format!(",{set}")).collect();
        format!("{}x{}", self.workload, self.nemesis) + &set
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checker::{Anomaly, AnomalyGroup, Finding, Validity};
    use crate::selftest::CASES;

    fn tried(code: u8, kind: Option<Kind>) -> SeedResult {
        let mut property = Finding::default();
        if let Some(kind) = kind {
            let example = Anomaly { kind, what: "seen".into(), events: vec![] };
            property.anomalies.insert(kind, AnomalyGroup { count: 1, examples: vec![example] });
        }
        let judgement = Results {
            valid: Validity::Valid,
            property: [("messages".to_owned(), property)].into(),
            coverage: Finding::default(),
            lifecycle: Finding::default(),
            availability: Finding::default(),
            recoveries: vec![],
            harness: None,
            run: "r".into(),
            seed: 1,
            version: "v".into(),
        };
        SeedResult { seed: 1, code, seconds: 9, judgement: Some(judgement), store: "s".into() }
    }

    fn report(of: SeedResult, without: u8) -> Report {
        let case = CASES.iter().find(|case| case.name == "B09").expect("B09 exists");
        Report {
            outcomes: vec![Outcome { case, tries: vec![of] }],
            controls: vec![(case.setup, tried(without, None))],
            simulated: vec![],
        }
    }

    #[test]
    fn only_an_expected_anomaly_catches_a_bug() {
        let early = report(tried(1, Some(Kind::EarlyHalf)), 0);
        assert_eq!((early.code(), early.counts()), (0, (2, 0)));
        for other in [tried(1, Some(Kind::Late)), tried(0, None)] {
            let other = report(other, 0);
            assert_eq!((other.code(), other.counts()), (1, (1, 1)));
        }
    }

    #[test]
    fn an_inconclusive_run_neither_catches_nor_misses() {
        for code in [2, 3] {
            let report = report(tried(code, Some(Kind::EarlyHalf)), 0);
            assert_eq!((report.code(), report.counts()), (code, (1, 1)));
        }
    }

    #[test]
    fn a_control_run_must_pass() {
        for (without, code) in [(1, 1), (2, 2), (3, 3)] {
            let report = report(tried(1, Some(Kind::EarlyHalf)), without);
            assert_eq!((report.code(), report.counts()), (code, (1, 1)));
            assert!(report.table().contains("caught"));
            assert_eq!(report.json()["code"], code);
        }
    }
}
