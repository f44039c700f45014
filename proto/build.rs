//! Compiles `protos/` to Rust without a protoc on the machine.

use std::{env, error::Error, fs, path::PathBuf};

use heck::ToSnakeCase;
use prost::Message;
use prost_types::{FileDescriptorSet, MethodDescriptorProto};

/// The messages that clients see.
const V2: [&str; 3] =
    ["apache/rocketmq/v2/definition.proto", "apache/rocketmq/v2/service.proto", V2_ADMIN];
const V2_ADMIN: &str = "apache/rocketmq/v2/admin.proto";
const ADMIN: &str = "raftmq/admin.proto";
/// The messages of [`ADMIN`] from this one on are non-exhaustive.
const FIRST_EXTENSIBLE: &str = "QueueConfig";
/// Files of released packages. Their messages are constructible structs and can gain no field.
const RELEASED: [&str; 10] = [
    "raftmq/raft.proto",
    "raftmq/registry.proto",
    "raftmq/session.proto",
    ADMIN,
    "raftmq/produce.proto",
    "raftmq/replicas.proto",
    "raftmq/backup.proto",
    "raftmq/users.proto",
    "raftmq/classic.proto",
    "raftmq/forward.proto",
];
/// Later files, one package each: `raftmq/NAME.proto` holds `raftmq.NAME.v1`. Their types are
/// non-exhaustive and their services have default methods, so both can grow.
const EXTENSIBLE: &[&str] = &["hop", "placement", "standby"];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=protos");
    let extensible: Vec<_> = EXTENSIBLE.iter().map(|name| format!("raftmq/{name}.proto")).collect();
    let ours: Vec<_> = RELEASED.into_iter().chain(extensible.iter().map(String::as_str)).collect();
    let all = protox::compile(V2.iter().chain(&ours), ["protos"])?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(out.join("descriptors.bin"), all.encode_to_vec())?;

    // In several passes, because types that `extern_path` maps to a module are not generated: a
    // pass leaves an incomplete file for them, which a later one replaces.
    let importing = || {
        configure()
            .extern_path(".apache.rocketmq.v2", "crate::v2")
            .extern_path(".raftmq.admin.v1", "crate::admin")
    };
    let later = importing()
        .extern_path(".raftmq.classic.v1", "crate::classic")
        .extern_path(".raftmq.forward.v1", "crate::forward")
        .extern_path(".raftmq.raft.v1", "crate::raft_rpc")
        .extern_path(".raftmq.registry.v1", "crate::registry")
        // prost omits these traits for a message with a list of messages, but they are released.
        .type_attribute(".raftmq.standby.v1.Promotion", "#[derive(Eq, Hash)]");
    EXTENSIBLE
        .iter()
        .fold(later.generate_default_stubs(true), |builder, name| {
            builder.type_attribute(format!(".raftmq.{name}.v1"), "#[non_exhaustive]")
        })
        .compile_fds(all.clone())?;
    importing()
        .skip_debug([".raftmq.users.v1.Secret"])
        .compile_fds(protox::compile(RELEASED, ["protos"])?)?;
    // With default methods, so that a new RPC breaks no implementation of the service.
    let admin = protox::compile([ADMIN], ["protos"])?;
    fs::write(out.join("admin_rpcs.rs"), admin_rpcs(&admin))?;
    extensible_admin_types(&admin)
        .iter()
        .fold(configure(), |builder, name| builder.type_attribute(name, "#[non_exhaustive]"))
        .extern_path(".apache.rocketmq.v2", "crate::v2")
        .generate_default_stubs(true)
        .compile_fds(admin)?;
    // RocketMQ's Admin service gets default methods too. It has a pass and a directory of its own,
    // because they would change the released streams of MessagingService.
    let official_admin = out.join("official_admin");
    fs::create_dir_all(&official_admin)?;
    configure()
        .out_dir(official_admin)
        .extern_path(".apache.rocketmq.v2", "crate::v2")
        .generate_default_stubs(true)
        .compile_fds(protox::compile([V2_ADMIN], ["protos"])?)?;
    let mut official = without(all, &ours);
    for file in official.file.iter_mut().filter(|file| file.name() == V2_ADMIN) {
        file.service.clear();
    }
    configure()
        .extern_path(".apache.rocketmq.v2.SendMessageRequest", "crate::SendMessageRequest")
        .extern_path(
            ".apache.rocketmq.v2.ReceiveMessageResponse",
            "crate::responses::ReceiveMessageResponse",
        )
        .extern_path(
            ".apache.rocketmq.v2.PullMessageResponse",
            "crate::responses::PullMessageResponse",
        )
        // Boxed because it is most of a message's size, and messages are moved often.
        .boxed(".apache.rocketmq.v2.Message.system_properties")
        .compile_fds(official)?;
    Ok(())
}

fn configure() -> tonic_prost_build::Builder {
    tonic_prost_build::configure().bytes(".").codec_path("crate::codec::Codec")
}

/// The full names of the messages from [`FIRST_EXTENSIBLE`] on.
fn extensible_admin_types(set: &FileDescriptorSet) -> Vec<String> {
    let file = set.file.iter().find(|file| file.name() == ADMIN).expect("it was compiled");
    let messages =
        file.message_type.iter().skip_while(|message| message.name() != FIRST_EXTENSIBLE);
    messages.map(|message| format!(".{}.{}", file.package(), message.name())).collect()
}

/// The source of a macro that lists the RPCs of the admin service.
fn admin_rpcs(set: &FileDescriptorSet) -> String {
    let file = set.file.iter().find(|file| file.name() == ADMIN).expect("it was compiled");
    let rpc = |method: &MethodDescriptorProto| {
        let name = method.name();
        let function = method.name().to_snake_case();
        format!("{name} {function}({name}Request) -> {name}Response;\n")
    };
    let rpcs: String = file.service[0].method.iter().map(rpc).collect();
    format!(
        "/// Calls a macro with `Name name(NameRequest) -> NameResponse;` for each RPC of\n\
         /// `raftmq.admin.v1.Admin`.\n\
         #[macro_export]\n\
         macro_rules! with_admin_rpcs {{ ($then:ident) => {{ $then! {{\n{rpcs}}} }}; }}\n"
    )
}

fn without(mut all: FileDescriptorSet, names: &[&str]) -> FileDescriptorSet {
    all.file.retain(|file| !names.contains(&file.name()));
    all
}
