//! The declaration of a server's settings, and the parts that brokers and NameServers share.
//!
//! A setting is a row of [`declare_settings!`](crate::declare_settings), which makes it a field of
//! the server's struct. [`ServerConfig`] loads it from every layer and prints it.

mod declare;
mod schema;
mod setting;
mod shared;

pub use self::{
    declare::{ServerConfig, Table},
    schema::Schema,
    setting::{AnySetting, Setting, SettingValues},
    shared::*,
};
