//! The network between nodes: a virtual host for each, a switch, and network faults.

mod hold;
mod rules;
mod switch;
mod tool;

pub use hold::{COMMAND as HOLD_PACKETS, Hold, Late, hold};
pub use rules::{Cut, Rules, packets};
pub use switch::Switch;
pub use tool::{command, output, run, run_input, unshare_arguments};
