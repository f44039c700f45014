// The unit tests compile the lower layers into this crate, in place of using their crates. The
// tests of costs count steps in instrumented code, which must include every layer, and `.ci/rustc`
// instruments only this test binary. The layers also share test code, such as `machine`'s script.

#[path = "../state/src/machine/mod.rs"]
mod machine;
#[path = "../state/src/state_compat/mod.rs"]
mod state_compat;
#[path = "../state/src/store/mod.rs"]
mod store;
#[path = "../service/src/api/mod.rs"]
mod api;
#[path = "../service/src/monitoring/mod.rs"]
mod monitoring;
#[path = "../service/src/offline/mod.rs"]
mod offline;
#[path = "../service/src/operations/mod.rs"]
mod operations;
#[path = "../service/src/replica/mod.rs"]
mod replica;
#[path = "../service/src/service_compat/mod.rs"]
mod service_compat;
#[path = "../service/src/settings/mod.rs"]
mod settings;
#[path = "../service/src/tier/mod.rs"]
mod tier;
