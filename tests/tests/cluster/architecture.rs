//! Rules for the structure of the code.

mod layers;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use tests::binaries::repository;

/// The workspace crates that each crate may use, by their folders. `jepsen` is a black-box test:
/// only its simulation links the servers.
const DEPENDENCIES: [(&str, &[&str]); 19] = [
    ("proto", &[]),
    ("commitlog", &[]),
    ("raft", &["commitlog", "proto"]),
    ("backup", &["commitlog", "proto"]),
    ("gateway/core", &["proto"]),
    ("gateway/remoting", &["gateway/core", "proto"]),
    ("admin", &["proto"]),
    ("console", &["admin", "gateway/core", "proto"]),
    ("broker/state", &["raft", "commitlog", "proto"]),
    (
        "broker/service",
        &["broker/state", "raft", "backup", "commitlog", "console", "gateway/core", "proto"],
    ),
    (
        "broker",
        &[
            "broker/service",
            "broker/state",
            "raft",
            "backup",
            "commitlog",
            "console",
            "gateway/core",
            "gateway/remoting",
            "proto",
        ],
    ),
    (
        "broker/costs",
        &[
            "broker/steps",
            "raft",
            "backup",
            "commitlog",
            "console",
            "gateway/core",
            "gateway/remoting",
            "proto",
            "tests",
        ],
    ),
    ("broker/steps", &[]),
    ("namesrv", &["console", "gateway/core", "gateway/remoting", "proto"]),
    ("client", &["proto"]),
    ("cli", &["admin", "backup", "client", "proto"]),
    ("jepsen", &["proto"]),
    (
        "jepsen/sim",
        &[
            "jepsen",
            "broker",
            "broker/service",
            "broker/state",
            "namesrv",
            "gateway/core",
            "raft",
            "commitlog",
            "proto",
        ],
    ),
    ("tests", &["client", "cli", "proto", "jepsen"]),
];

/// The names that the top level of the repository must have.
const TOP_LEVEL: [&str; 9] = [
    "Cargo.toml",
    "raft",
    "commitlog",
    "namesrv",
    "broker",
    "proto",
    "jepsen",
    "tests",
    "README.md",
];

/// The main third-party packages, and the crates that must use them.
const PACKAGE_USERS: [(&str, &[&str]); 9] = [
    ("openraft", &["raft"]),
    ("tokio", &["raft", "gateway/core", "broker", "namesrv"]),
    ("tonic", &["proto", "gateway/core", "broker", "namesrv"]),
    ("prost", &["proto"]),
    ("rocksdb", &["broker/state"]),
    ("memmap2", &["commitlog"]),
    ("crc32fast", &["commitlog"]),
    ("serde", &["broker"]),
    ("tracing", &["commitlog", "raft", "gateway/core", "broker", "namesrv"]),
];

/// A longer file has more than one job.
const MAX_LINES: usize = 700;

/// A crate's package name. The client's is meant for users' manifests, and `console` is taken by a
/// dependency.
fn package(krate: &str) -> String {
    match krate {
        "backup" | "client" | "console" => format!("raftmq-{krate}"),
        folder => folder.replace('/', "-"),
    }
}

/// `[dependencies]` of one crate, without those for tests and builds.
fn dependencies(krate: &str) -> BTreeSet<String> {
    let manifest = fs::read_to_string(repository().join(krate).join("Cargo.toml"));
    let manifest = manifest.unwrap_or_else(|e| panic!("{krate}/Cargo.toml: {e}"));
    let mut found = BTreeSet::new();
    let mut inside = false;
    for line in manifest.lines().map(str::trim) {
        if let Some(section) = line.strip_prefix('[') {
            inside = section == "dependencies]";
            let named = section.strip_prefix("dependencies.").and_then(|s| s.strip_suffix(']'));
            found.extend(named.map(str::to_owned));
        } else if inside
            && !line.starts_with('#')
            && let Some((name, _)) = line.split_once(['.', '=', ' '])
        {
            found.insert(name.trim().to_owned());
        }
    }
    found
}

/// Every Rust file of a crate that is ours: sources and tests, no generated code.
fn sources(krate: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for part in ["src", "tests", "benches", "examples", "build.rs"] {
        collect(&repository().join(krate).join(part), &mut found);
    }
    found
}

fn collect(path: &Path, found: &mut Vec<PathBuf>) {
    if path.is_file() {
        if path.extension().is_some_and(|e| e == "rs") {
            found.push(path.to_owned());
        }
    } else if let Ok(entries) = fs::read_dir(path) {
        for entry in entries {
            collect(&entry.expect("a directory entry").path(), found);
        }
    }
}

fn all_sources() -> Vec<PathBuf> {
    DEPENDENCIES.iter().flat_map(|(krate, _)| sources(krate)).collect()
}

fn relative(path: &Path) -> String {
    path.strip_prefix(repository()).expect("below the repository").display().to_string()
}

/// Lines of code, that is without comments, that hold `text`.
fn code_with(text: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for path in all_sources() {
        let name = relative(&path);
        if name == "tests/tests/cluster/architecture.rs" {
            continue;
        }
        let source = fs::read_to_string(&path).expect("a source file");
        for line in source.lines().filter(|l| !l.trim_start().starts_with("//")) {
            let code = line.split(" // ").next().unwrap_or(line);
            if code.contains(text) {
                found.push((name.clone(), line.trim().to_owned()));
            }
        }
    }
    found
}

fn outside(found: Vec<(String, String)>, allowed: &[&str]) -> Vec<(String, String)> {
    found.into_iter().filter(|(file, _)| !allowed.iter().any(|a| file.starts_with(a))).collect()
}

#[test]
fn the_workspace_has_exactly_these_crates() {
    let manifest = fs::read_to_string(repository().join("Cargo.toml")).expect("Cargo.toml");
    let members = manifest.split("members = [").nth(1).and_then(|rest| rest.split(']').next());
    let members = members.expect("a list of members");
    let members: BTreeSet<&str> = members.split('"').skip(1).step_by(2).collect();
    assert_eq!(members, DEPENDENCIES.iter().map(|(krate, _)| *krate).collect());
}

#[test]
fn crates_have_only_the_allowed_dependencies() {
    for (krate, allowed) in DEPENDENCIES {
        let used = dependencies(krate);
        let ours = DEPENDENCIES.iter().map(|(other, _)| *other);
        let used: BTreeSet<&str> = ours.filter(|other| used.contains(&package(other))).collect();
        let wrong: Vec<_> = used.iter().filter(|d| !allowed.contains(d)).collect();
        assert!(wrong.is_empty(), "{krate} must not depend on {wrong:?}");
    }
}

/// The shorthand shows only the outermost error. A value without causes is logged as
/// `error = %error`. `commitlog` cannot use `ErrorChain`, which is in `proto`.
#[test]
fn servers_log_errors_with_their_causes() {
    let is_server = |file: &str| {
        ["backup", "broker", "console", "gateway", "namesrv", "raft"]
            .iter()
            .any(|folder| file.starts_with(&format!("{folder}/")) && file.contains("/src/"))
    };
    let mut found = code_with("%error,");
    found.retain(|(file, line)| is_server(file) && !line.contains("= %error,"));

    assert_eq!(found, [], "log these as `error = %ErrorChain(&error)`");
}

#[test]
fn the_top_level_has_the_required_names() {
    for name in TOP_LEVEL {
        assert!(repository().join(name).exists(), "{name} is missing");
    }
}

#[test]
fn the_main_packages_are_used() {
    for (package, crates) in PACKAGE_USERS {
        for krate in crates {
            assert!(dependencies(krate).contains(package), "{krate} does not depend on {package}");
            let used = sources(krate).iter().any(|path| {
                let source = fs::read_to_string(path).expect("a source file");
                source.contains(&format!("{package}::"))
            });
            assert!(used, "{krate} depends on {package} and never uses it");
        }
    }
}

#[test]
fn dependencies_are_pinned_once_at_the_root() {
    for (krate, _) in DEPENDENCIES {
        let manifest = fs::read_to_string(repository().join(krate).join("Cargo.toml"));
        for line in manifest.expect("a manifest").lines() {
            let pinned = line.contains("version = \"") || {
                let right = line.split_once(" = ").map_or("", |(_, right)| right);
                right.starts_with("\"")
                    && right.contains('.')
                    && right[1..].starts_with(|c: char| c.is_ascii_digit())
            };
            assert!(!pinned, "{krate}/Cargo.toml: {line}: pin it in the root");
        }
    }
}

#[test]
fn only_raft_knows_openraft() {
    assert_eq!(outside(code_with("openraft::"), &["raft/"]), []);
    for (krate, _) in DEPENDENCIES.iter().filter(|(krate, _)| *krate != "raft") {
        assert!(!dependencies(krate).contains("openraft"), "{krate} depends on openraft");
    }
}

#[test]
fn only_the_key_value_store_knows_rocksdb() {
    assert_eq!(outside(code_with("rocksdb::"), &["broker/state/src/store/", "broker/tests/"]), []);
}

#[test]
fn only_the_commit_log_maps_files() {
    assert_eq!(outside(code_with("memmap2::"), &["commitlog/"]), []);
}

#[test]
fn the_commit_log_knows_neither_raft_nor_messages_nor_async() {
    let used = dependencies("commitlog");
    for forbidden in ["tokio", "openraft", "prost", "tonic", "serde", "proto", "futures"] {
        assert!(!used.contains(forbidden), "commitlog depends on {forbidden}");
    }
}

#[test]
fn only_one_place_reads_the_wall_clock() {
    let allowed = ["proto/src/clock.rs", "tests/clients/"];
    assert_eq!(outside(code_with("SystemTime::now"), &allowed), []);
}

/// The code of a file without comments and tests; `None` for a file of tests.
fn product_code(path: &Path) -> Option<String> {
    let name = relative(path);
    if name.contains("_test") || name.ends_with("/script.rs") {
        return None;
    }
    let source = fs::read_to_string(path).expect("a source file");
    let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default();
    Some(
        code.lines()
            .filter(|line| !line.trim_start().starts_with("//"))
            .collect::<Vec<_>>()
            .join("\n"),
    )
}

#[test]
fn the_state_machine_uses_no_clock_and_no_io() {
    const FORBIDDEN: [&str; 14] = [
        "Instant",
        "SystemTime",
        "wall_now",
        "rand",
        "fs",
        "io",
        "net",
        "env",
        "thread",
        "tokio",
        "async",
        "rocksdb",
        "Rocks",
        "tracing",
    ];
    // Injected bugs, which release builds do not contain.
    let injected =
        ["broker/state/src/machine/apply/entries.rs", "broker/state/src/machine/timers/fire.rs"];
    let mut checked = BTreeSet::new();
    let mut found = Vec::new();
    for path in sources("broker/state") {
        let name = relative(&path);
        // The adapter to Raft times each apply for a warning.
        let is_applied =
            name.starts_with("broker/state/src/machine/") && !name.ends_with("/adapter.rs");
        let Some(code) = product_code(&path).filter(|_| is_applied) else { continue };
        let words = code.split(|c: char| !c.is_alphanumeric() && c != '_');
        found.extend(words.filter(|word| FORBIDDEN.contains(word)).map(|w| format!("{name}: {w}")));
        checked.insert(name);
    }
    found.sort();
    assert_eq!(found, injected.map(|file| format!("{file}: wall_now")));
    for file in ["timers/commands.rs", "queues/keys/dedupe.rs", "pop/unordered.rs"] {
        assert!(
            checked.contains(&format!("broker/state/src/machine/{file}")),
            "{file} was not checked"
        );
    }
}

#[test]
fn unsafe_lives_in_one_file() {
    let found = code_with("unsafe ");
    assert_eq!(outside(found, &["commitlog/src/mmap.rs"]), []);

    let attributes = code_with("unsafe(");
    assert_eq!(outside(attributes, &["broker/steps/src/lib.rs"]), []);
}

/// Whether source code names RocketMQ's `Code`. That of gRPC, in `tonic`, has the same name.
fn names_rocketmq_code(source: &str) -> bool {
    let names_code = |text: &str| {
        text.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| word == "Code")
    };
    let imports_code = |item: &str| item.contains("use proto::") && names_code(item);
    source.contains("v2::Code") || source.split(';').any(imports_code)
}

#[test]
fn codes_of_rocketmq_are_chosen_in_the_status_files() {
    let allowed = [
        "broker/service/src/api/status",
        "gateway/core/src/status",
        // Clients and tests compare codes too.
        "client/",
        "cli/",
        "jepsen/",
        "tests/",
        "broker/tests/",
        "gateway/core/tests/",
        "namesrv/tests/",
        "proto/",
    ];
    assert_eq!(outside(code_with("Code::HaNotAvailable"), &allowed), []);
    assert_eq!(outside(code_with("Code::TooManyRequests"), &allowed), []);
    assert_eq!(outside(code_with("Code::InternalServerError"), &allowed), []);

    // Unit tests may compare the other codes, but product code names none.
    let mut files: Vec<String> = all_sources()
        .iter()
        .filter(|path| product_code(path).is_some_and(|code| names_rocketmq_code(&code)))
        .map(|path| relative(path))
        .collect();
    assert!(
        files.iter().any(|file| file == "gateway/core/src/status.rs"),
        "the search finds nothing"
    );
    files.retain(|file| !allowed.iter().any(|prefix| file.starts_with(prefix)));
    assert!(files.is_empty(), "these files name codes of RocketMQ: {files:#?}");

    // The compiler keeps the remoting protocol's codes in their file, as long as they are private.
    let remoting = repository().join("gateway/core/src/status/remoting.rs");
    for line in product_code(&remoting).expect("product code").lines().map(str::trim) {
        let exposes_code = line.contains("const ") || line.contains("fn new(");
        assert!(!(line.starts_with("pub") && exposes_code), "this must be private: {line}");
    }
}

#[test]
fn files_are_short() {
    let mut long = BTreeMap::new();
    for path in all_sources() {
        let lines = fs::read_to_string(&path).expect("a source file").lines().count();
        if lines > MAX_LINES {
            long.insert(relative(&path), lines);
        }
    }
    assert!(long.is_empty(), "longer than {MAX_LINES} lines: {long:#?}");
}

#[test]
fn file_names_are_specific() {
    let empty = ["util", "utils", "helper", "helpers", "common", "manager", "misc", "impl"];
    for path in all_sources() {
        let stem = path.file_stem().expect("a name").to_string_lossy().into_owned();
        let vague = stem.split('_').any(|word| empty.contains(&word));
        assert!(!vague, "{} has a vague name", relative(&path));
    }
}

#[test]
fn every_library_warns_of_unwrap() {
    // These are tests and a binary.
    let exempt = ["tests", "broker/costs", "broker/steps", "jepsen/sim"];
    for (krate, _) in DEPENDENCIES.iter().filter(|(krate, _)| !exempt.contains(krate)) {
        let lib = fs::read_to_string(repository().join(krate).join("src/lib.rs"));
        let lib = lib.unwrap_or_else(|e| panic!("{krate}/src/lib.rs: {e}"));
        assert!(lib.contains("clippy::unwrap_used"), "{krate}/src/lib.rs");
    }
}

#[test]
fn the_architecture_page_lists_every_crate() {
    let page = fs::read_to_string(repository().join("docs/architecture.md")).expect("the page");
    for (krate, _) in DEPENDENCIES {
        assert!(
            page.contains(&format!("`{krate}`")),
            "docs/architecture.md does not list `{krate}`"
        );
    }
}

#[test]
fn nothing_is_skipped_except_for_lack_of_root() {
    for path in all_sources() {
        let name = relative(&path);
        if name == "tests/tests/cluster/architecture.rs" {
            continue;
        }
        let source = fs::read_to_string(&path).expect("a source file");
        for (number, line) in source.lines().enumerate() {
            let skipped =
                line.trim_start().starts_with("#[ignore") && !line.contains("\"needs root");
            let unfinished = line.contains("todo!(") || line.contains("unimplemented!(");
            assert!(!skipped && !unfinished, "{name}:{}: {line}", number + 1);
        }
    }
}
