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
const OURS: [&str; 13] = [
    ADMIN,
    "raftmq/backup.proto",
    "raftmq/classic.proto",
    "raftmq/forward.proto",
    "raftmq/hop.proto",
    "raftmq/placement.proto",
    "raftmq/produce.proto",
    "raftmq/raft.proto",
    "raftmq/registry.proto",
    "raftmq/replicas.proto",
    "raftmq/session.proto",
    "raftmq/standby.proto",
    "raftmq/users.proto",
];

fn main() -> Result<(), Box<dyn Error>> {
    println!("cargo:rerun-if-changed=protos");
    let all = protox::compile(V2.iter().chain(&OURS), ["protos"])?;
    let out = PathBuf::from(env::var("OUT_DIR")?);
    fs::write(out.join("descriptors.bin"), all.encode_to_vec())?;
    fs::write(out.join("admin_rpcs.rs"), admin_rpcs(&all))?;

    // This pass leaves an incomplete file for RocketMQ's package, which the last one replaces.
    configure()
        .extern_path(".apache.rocketmq.v2", "crate::v2")
        // Raft's membership holds it, and prost omits these for a message with a list of messages.
        .type_attribute(".raftmq.standby.v1.Promotion", "#[derive(Eq, Hash)]")
        .skip_debug([".raftmq.users.v1.Secret"])
        .compile_fds(all.clone())?;

    // We serve only a part of RocketMQ's Admin service, so it alone gets default methods.
    let official_admin = out.join("official_admin");
    fs::create_dir_all(&official_admin)?;
    configure()
        .out_dir(official_admin)
        .extern_path(".apache.rocketmq.v2", "crate::v2")
        .generate_default_stubs(true)
        .compile_fds(protox::compile([V2_ADMIN], ["protos"])?)?;

    let mut official = all;
    official.file.retain(|file| !OURS.contains(&file.name()));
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
