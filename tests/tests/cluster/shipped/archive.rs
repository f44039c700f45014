//! The release archive and its binaries.

use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value;
use tests::binaries::{program, repository};

use crate::deploy::output_text;

fn dist(arguments: &[&Path]) -> Output {
    Command::new(repository().join(".ci/dist")).args(arguments).output().expect("bash runs it")
}

#[test]
fn the_tested_build_can_be_shipped_and_one_with_fault_hooks_cannot() {
    let programs = program("broker").parent().expect("a directory").to_owned();
    let output = dist(&[Path::new("check"), &programs]);
    assert!(output.status.success(), "{}", output_text(&output));
    for text in ["held by fault.hold", "sown as asked for"] {
        let contains = |name| {
            let grep = Command::new("grep").args(["-qF", text]).arg(program(name)).status();
            grep.expect("grep runs").success()
        };
        assert!(contains("broker-faults") && !contains("broker"), "{text}");
    }
    let faulty = tempfile::tempdir().expect("a directory");
    for name in ["broker-faults", "namesrv", "mqadmin", "mqbench"] {
        let link = faulty.path().join(name.trim_end_matches("-faults"));
        std::os::unix::fs::symlink(program(name), link).expect("a link");
    }
    let output = dist(&[Path::new("check"), faulty.path()]);
    let text = output_text(&output);
    assert!(!output.status.success() && text.contains("no release build"), "{text}");
    let scratch = tempfile::tempdir().expect("a directory");
    let output = dist(&[Path::new("check"), scratch.path()]);
    assert!(!output.status.success(), "programs are missing");
}

#[test]
fn archive_holds_working_binaries_and_deployment_files() {
    let programs = program("broker").parent().expect("a directory").to_owned();
    let scratch = tempfile::tempdir().expect("a directory");
    let site = tempfile::tempdir().expect("a directory");
    std::fs::write(site.path().join("index.html"), "").expect("a page");

    let output = dist(&[Path::new("pack"), &programs, scratch.path(), site.path()]);
    assert!(output.status.success(), "{}", output_text(&output));
    let archive = output_text(&output).lines().last().expect("its name").to_owned();
    let sum = Command::new("sha256sum")
        .args(["-c", &format!("{archive}.sha256")])
        .current_dir(scratch.path())
        .output()
        .expect("coreutils");
    assert!(sum.status.success(), "{}", output_text(&sum));
    let unpacked = Command::new("tar")
        .args(["-xzf", &archive, "-C"])
        .arg(scratch.path())
        .status()
        .expect("tar");
    assert!(unpacked.success());
    let name = Path::new(&archive).file_name().and_then(|name| name.to_str()).expect("a name");
    let root = scratch.path().join(name.strip_suffix(".tar.gz").expect("an archive"));
    assert_binaries_run(&root);
    for file in [
        "LICENSE",
        "README.md",
        "CHANGELOG.md",
        "SECURITY.md",
        "deploy/compose.yaml",
        "deploy/chart/alerts.yml",
        "docs/operations/deploy.md",
        "docs/operations/deploy/chart/alerts.yml",
        "site/index.html",
    ] {
        assert!(root.join(file).is_file(), "{file} is missing");
    }
    assert_components_are_listed(&root);
}

#[test]
fn binaries_that_need_a_newer_system_are_not_packed() {
    let programs = program("broker").with_file_name("");
    let scratch = tempfile::tempdir().expect("a directory");

    let mut pack = Command::new(repository().join(".ci/dist"));
    pack.arg("pack").arg(programs).arg(scratch.path()).env("DIST_GLIBC", "2.17");
    let output = pack.output().expect("bash runs it");

    let text = output_text(&output);
    assert!(!output.status.success(), "{text}");
    for excess in ["broker needs more than glibc 2.17", "libstdc++.so.6", "GLIBC_2.18"] {
        assert!(text.contains(excess), "{text}");
    }
    assert!(!text.contains("GLIBC_2.17") && !text.contains("libc.so"), "{text}");
    assert_eq!(scratch.path().read_dir().expect("a directory").count(), 0);
}

fn assert_components_are_listed(root: &Path) {
    let read = |name| std::fs::read_to_string(root.join(name)).expect(name);
    let notices = read("THIRD-PARTY-NOTICES.txt");
    let list: Value = serde_json::from_str(&read("raftmq.cdx.json")).expect("JSON");
    assert_eq!(list["metadata"]["component"]["version"], env!("CARGO_PKG_VERSION"));
    let components = list["components"].as_array().expect("components");
    let text = |component: &Value, key| component[key].as_str().expect(key).to_owned();
    for component in components {
        // A line of its own stands above each of its licence texts.
        let line = format!("\n{} {}\n", text(component, "name"), text(component, "version"));
        assert!(notices.contains(&line), "no licence text for {line}");
    }
    let has = |name: &str| components.iter().any(|component| component["name"] == name);
    for linked in ["RocksDB", "LZ4", "mimalloc", "openraft", "ring", "yaml-rust2"] {
        assert!(has(linked), "{linked} is missing");
    }
    for not_linked in ["bindgen", "proptest", "turmoil", "serde_derive", "broker"] {
        assert!(!has(not_linked), "{not_linked} is listed");
    }
    assert!(notices.contains("The LevelDB Authors") && notices.contains("Yann Collet"));
}

#[test]
fn installed_binaries_run() {
    let prefix = tempfile::tempdir().expect("a directory");
    let output =
        dist(&[Path::new("install"), &program("broker").with_file_name(""), prefix.path()]);
    assert!(output.status.success(), "{}", output_text(&output));
    assert_binaries_run(prefix.path());
}

fn assert_binaries_run(root: &Path) {
    for program in ["broker", "namesrv", "mqadmin", "mqbench"] {
        let version = Command::new(root.join("bin").join(program)).arg("--version").output();
        let version = output_text(&version.expect("it runs"));
        assert!(version.starts_with(&format!("{program} ")), "{version}");
    }
}
