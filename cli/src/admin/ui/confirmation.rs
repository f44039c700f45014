//! Confirmation of destructive commands.

use std::io::{self, BufRead, IsTerminal, Write};

use anyhow::{Result, bail};
use clap::Args;

#[derive(Debug, Args)]
pub(crate) struct Confirmation {
    /// Skips the confirmation.
    #[arg(short = 'y', long = "yes")]
    yes: bool,
}

impl Confirmation {
    /// Prompts at the terminal. Without a terminal, `--yes` is required.
    pub(crate) fn get(&self, question: &str) -> Result<()> {
        if self.yes {
            return Ok(());
        }
        if !io::stdin().is_terminal() {
            bail!("{question}: confirm with --yes");
        }
        let mut out = io::stderr().lock();
        write!(out, "{question}? [y/N] ")?;
        out.flush()?;
        let mut input = String::new();
        io::stdin().lock().read_line(&mut input)?;
        if matches!(input.trim(), "y" | "Y" | "yes") {
            return Ok(());
        }
        bail!("not confirmed; nothing was changed")
    }
}
