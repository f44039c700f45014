//! The settings that brokers and NameServers share, and the way to add a setting.
//!
//! The servers' `Config` structs are released and can gain no field, so a new setting is a
//! [`Setting`]:
//!
//! 1. Declare it and add it to `SETTINGS`: in `shared.rs` here for both servers, or in one server's
//!    `config/keys.rs`.
//! 2. Read it with [`SettingValues::get`]. The values are in the access point's `State::settings`, and
//!    in each server's `EffectiveConfig`.
//! 3. Regenerate `docs/operations/configuration.md`.
//!
//! The server's [`Schema`] then loads it from every layer, validates it and prints it.

mod schema;
mod setting;
mod shared;

pub use self::{
    schema::Schema,
    setting::{AnySetting, Setting, SettingValues},
    shared::*,
};
