//! Converts protobuf messages to JSON by reflection, so that a new field is audited without new code.

use std::sync::LazyLock;

use prost::Message;
use prost_reflect::{
    DescriptorPool, DynamicMessage, FieldDescriptor, ReflectMessage, Value as Field,
};
use prost_types::FileDescriptorSet;
use serde_json::Value;

pub(super) const REDACTED: &str = "redacted";
const PACKAGES: [&str; 3] = ["raftmq.admin.v1", "raftmq.users.v1", "raftmq.standby.v1"];
const SECRET: &str = "raftmq.users.v1.Secret";

/// Only these packages and their imports, without comments: all descriptors would take 5 MiB.
static DESCRIPTORS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    let mut set =
        FileDescriptorSet::decode(proto::FILE_DESCRIPTOR_SET).expect("compiled descriptors");
    let mut imports = Vec::<String>::new();
    // A file follows its imports.
    for mut file in std::mem::take(&mut set.file).into_iter().rev() {
        if PACKAGES.contains(&file.package()) || imports.iter().any(|import| import == file.name())
        {
            imports.extend_from_slice(&file.dependency);
            file.source_code_info = None;
            set.file.insert(0, file);
        }
    }
    DescriptorPool::from_file_descriptor_set(set).expect("the build has validated them")
});

/// `name` is the type of `message` in `admin.proto` or `users.proto`. Secrets are redacted; unset
/// optional fields and the versions that order changes are left out.
pub(in crate::admin) fn to_json(name: &str, message: &impl Message) -> Value {
    decode(name, &message.encode_to_vec())
}

/// The request of an `operation` such as `Standby/Promote`; `None` if there is no such RPC.
pub(super) fn request_json(operation: &str, bytes: &[u8]) -> Option<Value> {
    let (service_name, method_name) = operation.split_once('/')?;
    let service = DESCRIPTORS.services().find(|service| service.name() == service_name)?;
    let method = service.methods().find(|method| method.name() == method_name)?;
    let message = DynamicMessage::decode(method.input(), bytes).ok()?;
    Some(object(&message))
}

fn decode(name: &str, bytes: &[u8]) -> Value {
    let find = |package| DESCRIPTORS.get_message_by_name(&format!("{package}.{name}"));
    let descriptor = PACKAGES.into_iter().find_map(find).expect("a message of these packages");
    object(&DynamicMessage::decode(descriptor, bytes).expect("a message of this type"))
}

fn object(message: &DynamicMessage) -> Value {
    let descriptor = message.descriptor();
    if descriptor.full_name() == SECRET {
        return REDACTED.into();
    }
    descriptor
        .fields()
        .filter(|field| !field.supports_presence() || message.has_field(field))
        .filter(|field| !field.name().ends_with("version"))
        .map(|field| (field.name().to_owned(), value(&field, &message.get_field(&field))))
        .collect()
}

fn value(field: &FieldDescriptor, content: &Field) -> Value {
    match content {
        Field::Bool(it) => (*it).into(),
        Field::I32(it) | Field::EnumNumber(it) => enum_name(field, *it).unwrap_or((*it).into()),
        Field::I64(it) => (*it).into(),
        Field::U32(it) => (*it).into(),
        Field::U64(it) => (*it).into(),
        Field::F32(it) => (*it).into(),
        Field::F64(it) => (*it).into(),
        Field::String(it) => it.as_str().into(),
        Field::Bytes(_) => REDACTED.into(),
        Field::Message(it) => object(it),
        Field::List(items) => items.iter().map(|item| value(field, item)).collect(),
        Field::Map(entries) => entries
            .iter()
            .map(|(key, entry)| match value(field, &key.clone().into()) {
                Value::String(key) => (key, value(field, entry)),
                key => (key.to_string(), value(field, entry)),
            })
            .collect(),
    }
}

fn enum_name(field: &FieldDescriptor, number: i32) -> Option<Value> {
    let descriptor = match field.name() {
        // admin.proto declares these two as integers.
        "permission" => DESCRIPTORS.get_enum_by_name("apache.rocketmq.v2.Permission"),
        "accepts" => DESCRIPTORS.get_enum_by_name("apache.rocketmq.v2.MessageType"),
        _ => field.kind().as_enum().cloned(),
    };
    Some(descriptor?.get_value(number)?.name().into())
}
