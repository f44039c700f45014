//! Panics in the shipped build, which does not unwind.

use std::{fs, panic, process};

use rustix::process::{Pid, Signal, kill_process};

/// The status of a Rust program whose main thread unwinds.
const EXIT_STATUS: i32 = 101;

/// Makes a panic kill this process's children, as their destructors would, and exit without a core
/// dump, which could hold secret keys. Does nothing in a build that unwinds.
pub fn exit_on_panic() {
    if cfg!(panic = "unwind") {
        return;
    }
    let report = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        report(info);
        for child in children() {
            // It may have exited since.
            let _ = kill_process(child, Signal::KILL);
        }
        process::exit(EXIT_STATUS)
    }));
}

fn children() -> Vec<Pid> {
    let threads = fs::read_dir("/proc/self/task").into_iter().flatten().flatten();
    // Each id is followed by a space.
    let ids: String =
        threads.flat_map(|thread| fs::read_to_string(thread.path().join("children"))).collect();
    ids.split_whitespace().filter_map(|id| Pid::from_raw(id.parse().ok()?)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_child_is_listed_until_it_is_reaped() {
        let mut child = process::Command::new("true").spawn().unwrap();
        let pid = Pid::from_child(&child);
        assert!(children().contains(&pid));
        child.wait().unwrap();
        assert!(!children().contains(&pid));
    }
}
