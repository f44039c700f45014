//! Installs the official clients that `make test` runs, so that no test waits for a compiler.

fn main() {
    for language in tests::official::LANGUAGES {
        language.installed();
    }
    tests::browser::installed();
    let _ = tests::classic::install(tests::classic::CURRENT);
}
