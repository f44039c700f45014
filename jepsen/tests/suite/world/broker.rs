//! The model cluster's atomic execution of one operation.

use std::collections::{BTreeMap, BTreeSet};

use jepsen::history::{Call, Change, Delivery, Entry, Key, Message, Plan, Resolution, Response};

use super::MS;

/// The maximum number of messages in a receive or poll.
const BATCH: usize = 8;
/// The age of a half message at its first transaction check.
pub const TIMEOUT: u64 = 1_000 * MS;
/// The error for a user without permission.
pub const UNAUTHORIZED: &str = "unauthorized";

struct Lease {
    until: u64,
    handle: u64,
}

#[derive(Default)]
struct Group {
    fifo: bool,
    max_attempts: u32,
    leases: BTreeMap<Message, Lease>,
    attempts: BTreeMap<Message, u32>,
    settled: BTreeSet<Message>,
    /// For each log, the offset below which all messages are settled.
    heads: BTreeMap<Key, usize>,
    dead: Vec<Message>,
    offsets: BTreeMap<Key, u64>,
    members: BTreeSet<String>,
    keys: Vec<Key>,
}

struct Half {
    key: Key,
    ended: Option<Resolution>,
}

#[derive(Default)]
pub struct Broker {
    wall_start_ms: u64,
    logs: Vec<Vec<Message>>,
    message_groups: BTreeMap<Message, String>,
    stored: BTreeMap<Message, u64>,
    timers: BTreeMap<(u64, Message), Key>,
    fired: BTreeSet<Message>,
    recalled: BTreeSet<Message>,
    groups: BTreeMap<String, Group>,
    halves: BTreeMap<Message, Half>,
    registers: BTreeMap<String, u64>,
    sets: BTreeMap<String, BTreeSet<u64>>,
    granted: BTreeSet<String>,
    handles: u64,
}

impl Broker {
    pub fn new(plan: &Plan) -> Self {
        let mut broker = Self {
            wall_start_ms: plan.wall_start_ms,
            logs: vec![Vec::new(); plan.keys.len()],
            ..Self::default()
        };
        for group in &plan.groups {
            let state = Group {
                fifo: group.fifo,
                max_attempts: group.max_attempts.unwrap_or(u32::MAX),
                keys: group.keys.clone(),
                ..Group::default()
            };
            broker.groups.insert(group.name.clone(), state);
        }
        broker
    }

    /// Whether the call is a receive that would be empty, and so waits.
    pub fn waits(&mut self, call: &Call, now: u64) -> bool {
        self.fire(now);
        matches!(call, Call::Receive { group, key, .. } if self.ready(group, *key, now).is_empty())
    }

    fn fire(&mut self, now: u64) {
        while let Some(timer) = self.timers.first_entry() {
            if now < timer.key().0 {
                return;
            }
            let ((_, id), key) = timer.remove_entry();
            self.append(key, id);
            self.fired.insert(id);
        }
    }

    fn append(&mut self, key: Key, id: Message) -> u64 {
        let log = &mut self.logs[key as usize];
        // A repeated send gets the offset of the first one.
        *self.stored.entry(id).or_insert_with(|| {
            log.push(id);
            log.len() as u64 - 1
        })
    }

    pub fn apply(&mut self, call: &Call, now: u64) -> Result<Response, &'static str> {
        self.fire(now);
        Ok(match call {
            Call::Send { key, ids, message_group, deliver_at } => {
                for (id, group) in ids.iter().zip(message_group.iter().cycle()) {
                    self.message_groups.insert(*id, group.clone());
                }
                let at = deliver_at.map(|at| at.saturating_sub(self.wall_start_ms) * MS);
                let offsets = match at {
                    None => ids.iter().map(|id| self.append(*key, *id)).collect(),
                    Some(at) => {
                        self.timers.extend(ids.iter().map(|id| ((at, *id), *key)));
                        Vec::new()
                    }
                };
                Response::Send { offsets }
            }
            Call::Recall { id } => {
                let timer = self.timers.keys().find(|(_, timer)| timer == id).copied();
                if let Some(timer) = timer {
                    self.timers.remove(&timer);
                    self.recalled.insert(*id);
                } else if !self.fired.contains(id) && !self.recalled.contains(id) {
                    return Err("no such message");
                }
                Response::Recall { done: self.recalled.contains(id) }
            }
            Call::Poll { key, from, .. } => {
                let log = &self.logs[*key as usize];
                let from = usize::try_from(from.expect("polls have an offset")).expect("small");
                let entries = log.iter().enumerate().skip(from).take(BATCH);
                let entry = |(at, id): (usize, &Message)| Entry { offset: at as u64, id: *id };
                Response::Poll { entries: entries.map(entry).collect(), corrupt: Vec::new() }
            }
            Call::MaxOffset { key } => {
                Response::MaxOffset { offset: self.logs[*key as usize].len() as u64 }
            }
            Call::MinOffset { .. } => Response::MinOffset { offset: 0 },
            Call::Lookup { id, .. } => Response::Lookup { offset: self.stored.get(id).copied() },
            Call::Receive { group, key, invisible_ms, .. } => {
                self.receive(group, *key, now + invisible_ms * MS, now)
            }
            Call::Ack { group, id, handle } => {
                let group = self.groups.get_mut(group).expect("a group of the plan");
                let lease = group.leases.get(id).filter(|l| l.handle == *handle && now < l.until);
                lease.ok_or("the handle has expired")?;
                group.leases.remove(id);
                group.settled.insert(*id);
                Response::Ack {}
            }
            Call::ChangeInvisible { group, id, handle, invisible_ms } => {
                self.handles += 1;
                let group = self.groups.get_mut(group).expect("a group of the plan");
                let lease = group.leases.get_mut(id);
                let lease = lease.filter(|l| l.handle == *handle && now < l.until);
                let lease = lease.ok_or("the handle has expired")?;
                *lease = Lease { until: now + invisible_ms * MS, handle: self.handles };
                Response::ChangeInvisible { handle: self.handles }
            }
            Call::DeadLetters { group } => {
                Response::DeadLetters { ids: self.groups[group].dead.clone() }
            }
            Call::Commit { group, key, offset } => {
                let known = self.group(group).offsets.entry(*key).or_default();
                *known = (*offset).max(*known);
                Response::Commit {}
            }
            Call::Query { group, key } => {
                Response::Query { offset: self.groups[group].offsets.get(key).copied() }
            }
            Call::Resume { group, key } => {
                let offset = self.groups[group].offsets.get(key).copied().unwrap_or(0);
                Response::Resume { offset }
            }
            Call::Prepare { tx, key, .. } => {
                self.halves.insert(*tx, Half { key: *key, ended: None });
                Response::Prepare {}
            }
            Call::Decide { .. } => Response::Decide {},
            Call::End { tx, resolution } => {
                self.end(*tx, *resolution)?;
                Response::End {}
            }
            // The response comes from the producer's ledger; see `world::run`.
            Call::Check { .. } => return Err("the client answers"),
            Call::Parked {} => Response::Parked { txs: Vec::new() },
            Call::Member { group, member, change } => {
                let members = &mut self.group(group).members;
                match change {
                    Change::Join => members.insert(member.clone()),
                    Change::Leave | Change::Crash => members.remove(member),
                };
                Response::Member {}
            }
            Call::Assignment { group, member } => {
                let group = &self.groups[group];
                let position = group.members.iter().position(|m| m == member);
                let count = group.members.len();
                let position = position.ok_or("no member")?;
                let mine = group.keys.iter().skip(position).step_by(count);
                Response::Assignment { keys: mine.copied().collect() }
            }
            // All queues exist from the start here, which the checkers must not rely on.
            Call::Extend { .. } => Response::Extend {},
            Call::Write { register, value } => {
                self.registers.insert(register.clone(), *value);
                Response::Write {}
            }
            Call::Cas { register, expected, value } => {
                let done = self.registers.get(register) == Some(expected);
                if done {
                    self.registers.insert(register.clone(), *value);
                }
                Response::Cas { done }
            }
            Call::Read { register } => {
                Response::Read { value: self.registers.get(register).copied() }
            }
            Call::Add { set, element } => {
                self.sets.entry(set.clone()).or_default().insert(*element);
                Response::Add {}
            }
            Call::Remove { set, element } => {
                self.sets.entry(set.clone()).or_default().remove(element);
                Response::Remove {}
            }
            Call::List { set } => {
                let elements = self.sets.get(set).into_iter().flatten().copied().collect();
                Response::List { elements }
            }
            Call::Route { .. } => Response::Route { leader: None },
            Call::Grant { user } => {
                self.granted.insert(user.clone());
                Response::Grant {}
            }
            Call::Revoke { user, .. } => {
                self.granted.remove(user);
                Response::Revoke {}
            }
            Call::Probe { user, .. } if self.granted.contains(user) => Response::Probe {},
            Call::Probe { .. } => return Err(UNAUTHORIZED),
        })
    }

    fn group(&mut self, name: &str) -> &mut Group {
        self.groups.get_mut(name).expect("a group of the plan")
    }

    /// Ends a transaction; the first outcome wins.
    fn end(&mut self, tx: Message, resolution: Resolution) -> Result<(), &'static str> {
        let half = self.halves.get_mut(&tx).ok_or("no such transaction")?;
        match half.ended {
            Some(ended) if ended == resolution => return Ok(()),
            Some(_) => return Err("it ended otherwise"),
            None => half.ended = Some(resolution),
        }
        let key = half.key;
        if resolution == Resolution::Commit {
            self.append(key, tx);
        }
        Ok(())
    }

    /// Applies a producer's response to a transaction check.
    pub fn answer_check(&mut self, tx: Message, resolution: Resolution) {
        if resolution != Resolution::Undecided {
            // A check after the end has no effect.
            let _ = self.end(tx, resolution);
        }
    }

    /// The messages that a receive would return.
    fn ready(&mut self, group: &str, key: Key, now: u64) -> Vec<Message> {
        let log = &self.logs[key as usize];
        let state = self.groups.get_mut(group).expect("a group of the plan");
        let head = state.heads.get(&key).copied().unwrap_or(0);
        let more = log[head..].iter().take_while(|id| state.settled.contains(id)).count();
        state.heads.insert(key, head + more);
        let group = &self.groups[group];
        // One consumer at a time holds a message group.
        let leased = group.leases.iter().filter(|(_, lease)| now < lease.until && group.fifo);
        let blocked: BTreeSet<&str> =
            leased.filter_map(|(id, _)| self.message_groups.get(id)).map(String::as_str).collect();
        let mut ready = Vec::new();
        for id in
            self.logs[key as usize][head + more..].iter().filter(|id| !group.settled.contains(id))
        {
            let leased = group.leases.get(id).is_some_and(|lease| now < lease.until);
            let order = self.message_groups.get(id).filter(|_| group.fifo).map(String::as_str);
            if leased {
                continue;
            }
            if order.is_some_and(|order| blocked.contains(order)) {
                continue;
            }
            ready.push(*id);
            if ready.len() == BATCH {
                break;
            }
        }
        ready
    }

    fn receive(&mut self, name: &str, key: Key, until: u64, now: u64) -> Response {
        let mut deliveries = Vec::new();
        for id in self.ready(name, key, now) {
            self.handles += 1;
            let handle = self.handles;
            let offset = self.stored.get(&id).copied();
            let group = self.group(name);
            let attempt = group.attempts.entry(id).or_default();
            if *attempt == group.max_attempts {
                group.settled.insert(id);
                group.dead.push(id);
                continue;
            }
            *attempt += 1;
            let attempt = *attempt;
            group.leases.insert(id, Lease { until, handle });
            deliveries.push(Delivery { id, offset, key: None, handle, attempt });
        }
        Response::Receive { deliveries, corrupt: Vec::new() }
    }
}
