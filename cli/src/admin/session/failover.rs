//! Moves a call to the next address of `-n` when its access point dies or freezes.
//!
//! A call tries each address at most once, starting with the one that the last call used. An error
//! inside a response comes from the cluster, and is not tried elsewhere.

use anyhow::Result;
use parking_lot::Mutex;
use proto::admin::{self, error::Fate};
use raftmq_admin::Effect;
use tonic::{Status, transport::Channel};

use crate::{
    connect::{self, Connector},
    failure::Failure,
    terminal,
};

/// A connection to one access point.
#[derive(Clone)]
pub(super) struct Connection {
    pub(super) address: String,
    pub(super) channel: Channel,
}

/// The addresses of `-n`. All clones of a session share them, and so move on together.
pub(super) struct AccessPoints {
    addresses: Vec<String>,
    connector: Connector,
    current: Mutex<Connection>,
}

impl AccessPoints {
    /// Connects to the first reachable address of the list.
    pub(super) async fn dial(list: &str, mut connector: Connector) -> Result<Self> {
        let addresses: Vec<String> =
            connect::addresses(list).into_iter().map(str::to_owned).collect();
        if addresses.len() > 1 {
            connector = connector.with_quick_keep_alive();
        }

        let (channel, address) = connector.dial(list).await?;
        Ok(Self { addresses, connector, current: Mutex::new(Connection { address, channel }) })
    }

    /// One access point, without another to fail over to.
    pub(super) fn only(connection: Connection, connector: Connector) -> Self {
        let addresses = vec![connection.address.clone()];
        Self { addresses, connector, current: Mutex::new(connection) }
    }

    /// Whether the network cannot read the calls to any of them.
    pub(super) fn are_private(&self) -> bool {
        self.addresses.iter().all(|address| self.connector.is_private(address))
    }

    pub(super) fn has_several(&self) -> bool {
        self.addresses.len() > 1
    }

    pub(super) fn current(&self) -> Connection {
        self.current.lock().clone()
    }

    /// Makes `address` the current one, unless a concurrent call has done so.
    async fn switch_to(&self, address: &str) -> Result<Connection> {
        let known = self.current();
        if known.address == address {
            return Ok(known);
        }

        let channel = self.connector.dial_one(address).await?;
        let connection = Connection { address: address.to_owned(), channel };

        let mut current = self.current.lock();
        if current.address != address {
            terminal::warn(&format!("{} has failed; continuing at {address}", current.address));
            *current = connection;
        }
        Ok(current.clone())
    }
}

/// The attempts of one call.
pub(super) struct Attempts<'a> {
    access_points: &'a AccessPoints,
    effect: Effect,
    connection: Connection,
    /// The next address is the last.
    untried: Vec<&'a str>,
    /// Why each earlier address failed.
    reasons: Vec<String>,
    /// An earlier attempt may have made the change.
    is_in_doubt: bool,
}

impl<'a> Attempts<'a> {
    pub(super) fn new(access_points: &'a AccessPoints, effect: Effect) -> Self {
        let connection = access_points.current();

        let mut untried: Vec<&str> = access_points.addresses.iter().map(String::as_str).collect();
        let position = untried.iter().position(|address| *address == connection.address);
        untried.rotate_left(position.unwrap_or(0));
        untried.retain(|address| *address != connection.address);
        untried.reverse();

        Self { access_points, effect, connection, untried, reasons: Vec::new(), is_in_doubt: false }
    }

    /// The channel for the next attempt.
    pub(super) fn channel(&self) -> Channel {
        self.connection.channel.clone()
    }

    /// Connects to the next address after an attempt has failed with `status`. Returns the call's
    /// failure if there is none left, or if the call must not be repeated.
    pub(super) async fn fail_over(&mut self, status: &Status) -> Result<(), Failure> {
        match Failure::of_status(status, &self.connection.address) {
            Failure::Rejected(reason) if self.is_in_doubt => {
                self.reasons.push(reason);
                return Err(self.failure());
            }
            rejected @ Failure::Rejected(_) => return Err(rejected),
            Failure::NotDone(reason) => self.reasons.push(reason),
            partial @ Failure::Partial(_) => return Err(partial),
            Failure::Unknown(reason) => {
                self.reasons.push(reason);
                self.is_in_doubt = self.effect != Effect::Read;
            }
        }
        if self.is_in_doubt && self.effect == Effect::NotIdempotent {
            return Err(self.failure());
        }

        while let Some(address) = self.untried.pop() {
            match self.access_points.switch_to(address).await {
                Ok(connection) => {
                    self.connection = connection;
                    return Ok(());
                }
                Err(error) => self.reasons.push(format!("{error:#}")),
            }
        }
        Err(self.failure())
    }

    /// Turns the outcome of the last attempt, which is in its response, into that of the call.
    pub(super) fn correct(&self, error: &mut admin::Error) {
        let is_unknown = matches!(error.fate(), Fate::Unknown | Fate::Unspecified);

        if self.is_in_doubt {
            error.fate = Fate::Unknown.into();
            error.message = format!("{}; {}", self.reasons.join("; "), error.message);

            for failure in &mut error.failures {
                failure.fate = Fate::Unknown.into();
                failure.message = format!("{}; {}", self.reasons.join("; "), failure.message);
            }
        } else if is_unknown && self.effect == Effect::Read {
            error.fate = Fate::NotDone.into();
        }
    }

    fn failure(&self) -> Failure {
        let reasons = self.reasons.join("; ");
        if self.is_in_doubt { Failure::Unknown(reasons) } else { Failure::NotDone(reasons) }
    }
}
