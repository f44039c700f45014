//! Generates the requests of an admin RPC: with each name, each pair of names, and each switch.
//!
//! Protobuf merges concatenated encodings, so a request is the concatenation of its fields.

use std::sync::LazyLock;

use prost::Message as _;
use prost::encoding::{bytes as length_delimited, uint64};
use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};
use proto::admin::LimitedKind;
use proto::lite::BIND_TOPIC;
use proto::users::permission::Kind;

const PACKAGE: &str = "raftmq.admin.v1";

const TOPIC_FIELDS: &[&str] = &["topic", "delete_topic", "pop_topics", "pull_topics"];
const GROUP_FIELDS: &[&str] = &["group", "delete_group", "base"];
/// The string fields that hold no name of a topic, a consumer group or a user.
const OTHER_FIELDS: &[&str] = &[
    "after",
    "body",
    "broker_name",
    "broker_names",
    "cursor",
    "dedup_key",
    "filter",
    "informational",
    "key",
    "message_id",
    "order_conf",
    "placed_on",
    "prefix",
    "quota_client",
    "raft_address",
    "reassign_to",
    "scope",
    "sql",
    "tags",
    "transaction_id",
    "transaction_ids",
    "value",
];
/// These need a super user, whatever they hold.
const FIELDS_OF_NODES: &[&str] = &["parts", "missed_deletion"];
/// No enum of a request has a higher value.
const MAX_ENUM_VALUE: u64 = 9;

static MESSAGES: LazyLock<Vec<DescriptorProto>> = LazyLock::new(|| {
    let set = FileDescriptorSet::decode(proto::FILE_DESCRIPTOR_SET).unwrap();
    set.file.into_iter().find(|file| file.package() == PACKAGE).unwrap().message_type
});

/// A topic or a consumer group in a request.
pub(super) struct Name {
    /// The RPC and the fields that lead to it, as in `Change.put_quota.name`.
    pub(super) path: String,
    pub(super) kind: Kind,
    pub(super) text: String,
    encoded: Vec<u8>,
}

pub(super) struct Requests {
    names: Vec<Name>,
    /// The values that a permission may depend on: a flag, a kind, or the presence of a message.
    switches: Vec<Vec<u8>>,
}

impl Requests {
    pub(super) fn of(rpc: &str) -> Self {
        let mut requests = Self { names: Vec::new(), switches: vec![Vec::new()] };
        requests.add_message(find(&format!(".{PACKAGE}.{rpc}Request")).unwrap(), rpc, &[]);
        requests
    }

    /// Each encoded request, with the names that were put into it.
    pub(super) fn all(&self) -> Vec<(Vec<u8>, Vec<&Name>)> {
        let mut selections = Vec::new();
        for (position, first) in self.names.iter().enumerate() {
            selections.extend(self.names[position..].iter().map(|second| vec![first, second]));
        }
        if selections.is_empty() {
            selections.push(Vec::new());
        }

        let mut all = Vec::new();
        for names in selections {
            for switch in &self.switches {
                let mut request = switch.clone();
                request.extend(names.iter().flat_map(|name| &name.encoded));
                all.push((request, names.clone()));
            }
        }
        all
    }

    /// `parents` are the numbers of the fields that lead to the message.
    fn add_message(&mut self, message: &DescriptorProto, path: &str, parents: &[u32]) {
        for field in message.field.iter().filter(|field| !FIELDS_OF_NODES.contains(&field.name())) {
            let path = format!("{path}.{}", field.name());
            let number = number_of(field);

            match field.r#type() {
                Type::String => self.add_string(message, field, &path, parents),
                Type::Message if field.type_name().ends_with("Entry") => {
                    self.add_map(message, field, &path, parents);
                }
                Type::Message => {
                    self.switches.push(nested(parents, delimited(number, b"")));
                    if let Some(inner) = find(field.type_name()) {
                        self.add_message(inner, &path, &[parents, &[number]].concat());
                    }
                }
                Type::Bool => self.switches.push(nested(parents, varint(number, 1))),
                Type::Enum => {
                    let values = (1..=MAX_ENUM_VALUE).map(|value| varint(number, value));
                    self.switches.extend(values.map(|value| nested(parents, value)));
                }
                _ => {}
            }
        }
    }

    fn add_string(
        &mut self,
        message: &DescriptorProto,
        field: &FieldDescriptorProto,
        path: &str,
        parents: &[u32],
    ) {
        let alone = |text: &str| nested(parents, delimited(number_of(field), text.as_bytes()));

        match (message.name(), field.name()) {
            (_, name) if TOPIC_FIELDS.contains(&name) => self.add_name(path, Kind::Topic, alone),
            (_, name) if GROUP_FIELDS.contains(&name) => self.add_name(path, Kind::Group, alone),
            ("Attributes" | "ListAttributesRequest" | "Quota", "name") => {
                let selector = message.field.iter().find(|field| field.name() == "kind").unwrap();
                let kinds = [(Kind::Topic, LimitedKind::Topic), (Kind::Group, LimitedKind::Group)];

                for (kind, value) in kinds {
                    let selected = nested(parents, varint(number_of(selector), value as u64));
                    self.add_name(path, kind, |text| [selected, alone(text)].concat());
                }
            }
            ("SkipTierObjectRequest", "name") => {}
            (_, name) => assert!(OTHER_FIELDS.contains(&name), "say whether {path} holds a name"),
        }
    }

    fn add_map(
        &mut self,
        message: &DescriptorProto,
        field: &FieldDescriptorProto,
        path: &str,
        parents: &[u32],
    ) {
        let entry = |key: &str, value: &str| {
            let entry = [delimited(1, key.as_bytes()), delimited(2, value.as_bytes())].concat();
            nested(parents, delimited(number_of(field), &entry))
        };

        match (message.name(), field.name()) {
            ("GroupSpec", "attributes") | ("Attributes", "values") => {
                self.add_name(path, Kind::Topic, |text| entry(BIND_TOPIC, text));
            }
            ("GroupSpec", "request_modes") => {
                self.add_name(path, Kind::Topic, |text| entry(text, "POP"));
            }
            ("TopicSpec", "attributes") | (_, "resume") => {}
            _ => panic!("say whether {path} holds a name"),
        }
    }

    fn add_name(&mut self, path: &str, kind: Kind, encode: impl FnOnce(&str) -> Vec<u8>) {
        // No such name is a part of another.
        let text = format!("name-{}-", self.names.len());
        self.names.push(Name { path: path.to_owned(), kind, encoded: encode(&text), text });
    }
}

/// `None` for a type of another package.
fn find(type_name: &str) -> Option<&'static DescriptorProto> {
    let name = type_name.strip_prefix(&format!(".{PACKAGE}."))?;
    MESSAGES.iter().find(|message| message.name() == name)
}

fn number_of(field: &FieldDescriptorProto) -> u32 {
    field.number().cast_unsigned()
}

fn varint(number: u32, value: u64) -> Vec<u8> {
    let mut out = Vec::new();
    uint64::encode(number, &value, &mut out);
    out
}

fn delimited(number: u32, value: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    length_delimited::encode(number, &value.to_vec(), &mut out);
    out
}

/// Wraps an encoded field in the messages that lead to it.
fn nested(parents: &[u32], field: Vec<u8>) -> Vec<u8> {
    parents.iter().rev().fold(field, |inner, number| delimited(*number, &inner))
}
