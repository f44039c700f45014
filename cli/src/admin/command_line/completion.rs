//! completion.

use anyhow::Result;
use clap::Args;
use clap_complete::Shell;
use serde::Serialize;

use crate::output::Report;

#[derive(Debug, Args)]
pub(crate) struct Completion {
    shell: Shell,
}

#[derive(Serialize)]
struct Script<'a> {
    shell: String,
    script: &'a str,
}

impl Completion {
    pub(crate) fn run(self, mut command: clap::Command) -> Result<Report> {
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut command, "mqadmin", &mut script);
        let script = String::from_utf8(script)?;
        Ok(Report::new(Script { shell: self.shell.to_string(), script: &script }).document(&script))
    }
}
