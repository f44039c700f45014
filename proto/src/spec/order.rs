//! The order in which a consumer group receives, as users set it.

use std::{fmt, str::FromStr};

use crate::admin::GroupSpec;

/// The value of `updateSubGroup -o`, and of `ordered` in a spec file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Order {
    /// `true`: all topics in order.
    Always,
    /// `auto`: FIFO topics in order, and others concurrently.
    ByTopic,
    /// `false`: all topics concurrently.
    Never,
}

impl FromStr for Order {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" => Ok(Self::Always),
            "auto" => Ok(Self::ByTopic),
            "false" | "no" | "off" => Ok(Self::Never),
            _ => Err(format!("{text:?} is neither true nor false nor auto")),
        }
    }
}

impl fmt::Display for Order {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Always => "true",
            Self::ByTopic => "auto",
            Self::Never => "false",
        })
    }
}

impl GroupSpec {
    /// The order of a complete specification.
    pub fn order(&self) -> Order {
        match (self.fifo(), self.ignore_order()) {
            (true, _) => Order::Always,
            (false, false) => Order::ByTopic,
            (false, true) => Order::Never,
        }
    }

    pub fn set_order(&mut self, order: Order) {
        self.fifo = Some(order == Order::Always);
        self.ignore_order = Some(order == Order::Never);
    }
}
