//! Reads and validates the files of `apply`. `docs/operations/specs.md` has their format.

mod groups;
mod sources;
mod topics;
mod users;
mod values;

#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, BTreeSet, btree_map::Entry},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail, ensure};
use proto::{
    ClientId, ConsumerGroup, Topic,
    admin::{GroupSpec, LimitedKind, Quota},
    users::Account,
};

pub(super) use self::topics::WantedTopic;
use self::values::{number, optional, size};
use super::entries::QUOTA_KINDS;
use crate::{
    admin::metadata::rocketmq_metadata::{is_system_group, is_system_topic},
    yaml::{self, Node},
};

/// Errors that are listed.
const MAX_ERRORS: usize = 20;
/// Of one section, in all files together. A broker group holds 100,000 topics.
const MAX_ENTRIES: usize = 100_000;
const SECTIONS: [&str; 4] = ["topics", "consumer_groups", "quotas", "users"];

/// Brokers create the others by themselves.
pub(super) fn is_managed_topic(name: &str) -> bool {
    is_system_topic(name).is_ok_and(|is_system| !is_system)
}

pub(super) fn is_managed_group(name: &str) -> bool {
    is_system_group(name).is_ok_and(|is_system| !is_system)
}

/// An entry, and where it stands.
pub(super) struct Declared<T> {
    pub(super) place: String,
    pub(super) value: T,
}

/// The content of all files.
#[derive(Default)]
pub(super) struct Wanted {
    pub(super) topics: BTreeMap<String, Declared<WantedTopic>>,
    /// With every setting present.
    pub(super) groups: BTreeMap<String, Declared<GroupSpec>>,
    pub(super) quotas: BTreeMap<(LimitedKind, String), Declared<Quota>>,
    /// With a secret key if the entry names one.
    pub(super) users: BTreeMap<String, Declared<Account>>,
    /// Those that some file has, even without entries.
    pub(super) sections: BTreeSet<&'static str>,
    errors: Vec<String>,
}

impl Wanted {
    /// `secrets` has a file for each user, with its name.
    pub(super) fn read(paths: &[PathBuf], secrets: Option<&Path>) -> Result<Self> {
        let mut wanted = Self::default();
        for path in sources::files(paths)? {
            let text = sources::read(&path).with_context(|| format!("read {}", path.display()))?;
            wanted.add_file(&path, &text, secrets);
        }
        wanted.checked()
    }

    fn checked(mut self) -> Result<Self> {
        let count = self.errors.len();
        self.errors.truncate(MAX_ERRORS);
        match &self.errors[..] {
            [] => {}
            [only] => bail!("{only}; nothing was changed"),
            errors => bail!("{count} errors; nothing was changed:\n{}", errors.join("\n")),
        }
        ensure!(!self.sections.is_empty(), "the input has none of {}", SECTIONS.join(", "));
        Ok(self)
    }

    fn add_file(&mut self, path: &Path, text: &str, secrets: Option<&Path>) {
        let added = yaml::documents(text).and_then(|documents| {
            documents.iter().try_for_each(|document| self.add_document(path, document, secrets))
        });
        if let Err(error) = added {
            self.errors.push(format!("{}: {error:#}", path.display()));
        }
    }

    fn add_document(&mut self, path: &Path, root: &Node, secrets: Option<&Path>) -> Result<()> {
        let root = root.without_extensions()?;
        root.known_keys(&SECTIONS)?;

        for (key, _, section) in root.entries()? {
            self.sections.extend(SECTIONS.into_iter().find(|name| name == key));
            let mut reader = SectionReader { path, errors: &mut self.errors };
            match key.as_str() {
                "topics" => reader.add(section, &mut self.topics, str::to_owned, topics::parse)?,
                "consumer_groups" => {
                    reader.add(section, &mut self.groups, str::to_owned, groups::parse)?;
                }
                "users" => reader.add(section, &mut self.users, str::to_owned, |name, node| {
                    users::parse(name, node, path, secrets)
                })?,
                _ => {
                    section.known_keys(&QUOTA_KINDS.map(|(key, _)| key))?;
                    for (key, kind) in QUOTA_KINDS {
                        let Some(entries) = section.get(key)? else { continue };
                        let key = |name: &str| (kind, name.to_owned());
                        reader.add(entries, &mut self.quotas, key, |name, node| {
                            quota(kind, name, node)
                        })?;
                    }
                }
            }
        }
        Ok(())
    }
}

/// Collects the errors of single entries, so that one run shows several.
struct SectionReader<'a> {
    path: &'a Path,
    errors: &'a mut Vec<String>,
}

impl SectionReader<'_> {
    fn add<K: Ord, T>(
        &mut self,
        section: &Node,
        all: &mut BTreeMap<K, Declared<T>>,
        key: impl Fn(&str) -> K,
        parse: impl Fn(&str, &Node) -> Result<T>,
    ) -> Result<()> {
        ensure!(
            all.len() + section.entries()?.len() <= MAX_ENTRIES,
            "line {}: too many entries; the limit is {MAX_ENTRIES} of one kind in a run",
            section.line
        );

        let file = self.path.display();
        for (name, line, node) in section.entries()? {
            let place = format!("{file}: line {line}");
            match (parse(name, node), all.entry(key(name))) {
                (Ok(value), Entry::Vacant(vacant)) => {
                    vacant.insert(Declared { place, value });
                }
                (Ok(_), Entry::Occupied(first)) => {
                    self.errors.push(format!("{place}: {name} is also in {}", first.get().place));
                }
                (Err(error), _) => self.errors.push(match format!("{error:#}") {
                    why if why.starts_with("line ") => format!("{file}: {why}"),
                    why => format!("{place}: {why}"),
                }),
            }
        }
        Ok(())
    }
}

fn quota(kind: LimitedKind, name: &str, node: &Node) -> Result<Quota> {
    match kind {
        LimitedKind::Topic => drop(name.parse::<Topic>()?),
        LimitedKind::Group => drop(name.parse::<ConsumerGroup>()?),
        LimitedKind::User => proto::acl::check_user_name(name)?,
        _ => drop(name.parse::<ClientId>()?),
    }
    node.known_keys(&["messages_per_second", "bytes_per_second"])?;
    Ok(Quota {
        kind: kind.into(),
        name: name.to_owned(),
        messages_per_second: optional(node, "messages_per_second", number)?.unwrap_or(0),
        bytes_per_second: optional(node, "bytes_per_second", size)?.unwrap_or(0),
        version: 0,
    })
}
