//! Confirmation of destructive commands.

use std::io::{self, BufRead, IsTerminal, Write};

use anyhow::{Result, bail};
use clap::Args;

#[derive(Debug, Default, Args)]
pub(crate) struct Confirmation {
    /// Skips the confirmation.
    #[arg(short = 'y', long = "yes")]
    yes: bool,
}

impl Confirmation {
    /// Whether `--yes` answers every question.
    pub(crate) fn is_given(&self) -> bool {
        self.yes
    }

    /// Whether a user can see a question and answer it.
    pub(crate) fn is_interactive(&self) -> bool {
        !self.yes && io::stdin().is_terminal() && io::stderr().is_terminal()
    }

    /// Prompts only if [`Self::is_interactive`]. Scripts go on.
    pub(crate) fn get_at_terminal(&self, question: &str) -> Result<()> {
        if self.is_interactive() { self.get(question) } else { Ok(()) }
    }

    /// Prompts at the terminal. Without a terminal, `--yes` is required.
    pub(crate) fn get(&self, question: &str) -> Result<()> {
        if self.yes {
            return Ok(());
        }
        if !io::stdin().is_terminal() {
            bail!("{question}: confirm with --yes");
        }
        let mut out = io::stderr().lock();
        write!(out, "{}? [y/N] ", proto::text::escaped(question))?;
        out.flush()?;
        let mut input = String::new();
        io::stdin().lock().read_line(&mut input)?;
        if matches!(input.trim(), "y" | "Y" | "yes") {
            return Ok(());
        }
        bail!("not confirmed; nothing was changed")
    }
}
