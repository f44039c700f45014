//! Ends a server process at its first panic.
//!
//! Unwinding would poison locks and end one task, while the process stays up and keeps its role:
//! see docs/decisions/0018-a-panic-ends-the-process.md.

use std::{panic, thread, time::Duration};

use signal_hook::low_level::exit;

/// The status with which Rust exits after a panic of the main thread.
const EXIT_STATUS: i32 = 101;
/// Maximum time for printing the panic: stderr may be a full pipe, or locked by another thread.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// Makes a panic on any thread print its message and exit with status 101, without unwinding and
/// without exit handlers, which would destroy what other threads still use. Call it from `main`
/// only: it replaces the panic hook of the process.
#[expect(clippy::disallowed_methods, reason = "it sleeps on a thread of its own")]
pub fn exit_on_panic() {
    let report = panic::take_hook();
    panic::set_hook(Box::new(move |info| {
        // The message is worth printing even if no thread can be started.
        let _ = thread::Builder::new().spawn(|| {
            thread::sleep(REPORT_TIMEOUT);
            exit(EXIT_STATUS)
        });
        report(info);
        exit(EXIT_STATUS)
    }));
}

#[cfg(test)]
mod tests {
    use std::{
        env,
        io::Read,
        process::{Command, Stdio},
    };

    use super::*;

    /// Makes the test act as its own child process, with a panic message of this many bytes.
    const MESSAGE_BYTES_VAR: &str = "PANIC_TEST_MESSAGE_BYTES";

    const NAME: &str =
        "process::panic::tests::a_panic_of_any_thread_ends_the_process_even_if_stderr_is_full";

    #[test]
    #[expect(clippy::disallowed_methods, reason = "it has no runtime")]
    fn a_panic_of_any_thread_ends_the_process_even_if_stderr_is_full() {
        if let Ok(bytes) = env::var(MESSAGE_BYTES_VAR) {
            exit_on_panic();
            let message = "x".repeat(bytes.parse().unwrap());
            thread::spawn(move || panic!("{message}"));
            thread::sleep(10 * REPORT_TIMEOUT);
            return;
        }
        // The second does not fit the pipe, which is read only after the exit.
        for bytes in [8, 4 << 20] {
            let mut child = Command::new(env::current_exe().unwrap())
                .args(["--exact", NAME, "--nocapture"])
                .env(MESSAGE_BYTES_VAR, bytes.to_string())
                .stdout(Stdio::null())
                .stderr(Stdio::piped())
                .spawn()
                .unwrap();
            assert_eq!(child.wait().unwrap().code(), Some(EXIT_STATUS));
            let mut report = String::new();
            child.stderr.take().unwrap().read_to_string(&mut report).unwrap();
            assert!(report.contains("panicked at") && report.contains("xxxxxxxx"), "{report}");
        }
    }
}
