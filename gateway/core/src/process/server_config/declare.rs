//! The macro that declares settings, and the traits that it implements.

use std::{collections::BTreeMap, path::PathBuf};

use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

use super::{Schema, SettingValues};
use crate::{
    auth::InvalidSetting,
    layers::{Assignment, Keys, LayerError, Layers, Values},
};

/// Declares a server's settings in print order: the plain keys, then the tables.
///
/// ```text
/// declare_settings! {
///     pub(crate) struct Config {
///         name: String = String::new(), "Help text.";
///     }
///     limits: Limits {
///         buffer: usize = "4KiB" => parse_size, "Help text.";
///     }
///     auth: AuthConfig;
/// }
/// ```
///
/// A row gives a field's name, type, default and help text. The value is deserialized, unless `=>`
/// names a parser. A parser gets the text, and also validates it; its error says what is expected.
/// The default is then text too, and the value is printed as it was written.
///
/// A table that both servers share is declared on its own, as `pub struct AuthConfig in auth {}`.
/// One server extends it with `extra in auth: Extra {}`, whose rows need parsers.
///
/// A server's fields and tables are private to its crate, unless `#![public_fields]` comes first.
#[macro_export]
macro_rules! declare_settings {
    ($(#[$meta:meta])* pub struct $name:ident in $table:ident $rows:tt) => {
        $crate::declare_settings!(
            @table concat!(stringify!($table), "."), pub, $(#[$meta])* pub $name $rows
        );
    };
    (#![public_fields] $($config:tt)*) => {
        $crate::declare_settings!(@config pub, $($config)*);
    };
    ($(#[$meta:meta])* $vis:vis struct $($config:tt)*) => {
        $crate::declare_settings!(@config pub(crate), $(#[$meta])* $vis struct $($config)*);
    };
    (
        @config $field_vis:vis, $(#[$meta:meta])* $vis:vis struct $name:ident $rows:tt
        $($field:ident $(in $table:ident)?: $ty:ident $body:tt)*
    ) => {
        $crate::declare_settings!(
            @table "", $field_vis, $(#[$meta])* $vis $name $rows
            $($field: $ty,)* #[serde(skip)] written: $crate::server_config::SettingValues,
        );
        $($crate::declare_settings!(
            @table $crate::declare_settings!(@prefix $($table)? $field),
            $field_vis, $field_vis $ty $body
        );)*

        impl $crate::server_config::ServerConfig for $name {
            fn schema() -> &'static $crate::server_config::Schema {
                use $crate::server_config::Schema;
                static SCHEMA: std::sync::OnceLock<Schema> = std::sync::OnceLock::new();
                SCHEMA.get_or_init(Schema::of::<Self>)
            }

            fn written(&self) -> &$crate::server_config::SettingValues {
                &self.written
            }
        }
    };
    (@prefix $table:ident $($field:ident)?) => { concat!(stringify!($table), ".") };
    (@default $default:expr) => { $default };
    (@default $default:expr, $parse:expr) => {
        $crate::server_config::Setting::new("", $default, "", $parse).default_value()
    };
    (@table $prefix:expr, $field_vis:vis, $vis:vis $shared:ident;) => {};
    (
        @table $prefix:expr, $field_vis:vis, $(#[$meta:meta])* $vis:vis $name:ident {$(
            $(#[$attr:meta])* $field:ident: $ty:ty = $default:expr $(=> $parse:expr)?, $help:expr;
        )*}
        $($(#[$table_attr:meta])* $table:ident: $table_ty:ty,)*
    ) => {
        $(#[$meta])*
        #[derive(Debug, Clone, serde::Serialize, serde::Deserialize)]
        #[serde(default, deny_unknown_fields)]
        $vis struct $name {
            $($(#[$attr])* $(#[serde(skip)] #[doc = stringify!($parse)])? $field_vis $field: $ty,)*
            $($(#[$table_attr])* $field_vis $table: $table_ty,)*
        }

        impl Default for $name {
            fn default() -> Self {
                Self {
                    $($field: $crate::declare_settings!(@default $default $(, $parse)?),)*
                    $($table: Default::default(),)*
                }
            }
        }

        impl $crate::server_config::Table for $name {
            fn declare(schema: &mut $crate::server_config::Schema) {
                $(
                    schema.add_key(concat!($prefix, stringify!($field)), $help);
                    $(schema.add_parser(const { &$crate::server_config::Setting::<$ty>::new(
                        concat!($prefix, stringify!($field)), $default, "", $parse,
                    ) });)?
                )*
                $(<$table_ty as $crate::server_config::Table>::declare(schema);)*
            }

            fn parse(&mut self, _written: &$crate::server_config::SettingValues) {
                $($(self.$field = _written.get(&$crate::server_config::Setting::<$ty>::new(
                    concat!($prefix, stringify!($field)), $default, "", $parse,
                ));)?)*
                $($crate::server_config::Table::parse(&mut self.$table, _written);)*
            }
        }
    };
}

/// A struct that [`declare_settings!`](crate::declare_settings) generated.
pub trait Table {
    /// Adds its rows to `schema`.
    fn declare(schema: &mut Schema);

    /// Sets each field that has a parser: from `written`, or else to its default.
    fn parse(&mut self, written: &SettingValues);
}

/// A server's struct keeps the texts, to print them.
impl Table for SettingValues {
    fn declare(_: &mut Schema) {}

    fn parse(&mut self, written: &SettingValues) {
        self.clone_from(written);
    }
}

/// All settings of one server.
pub trait ServerConfig: Table + Default + Serialize + DeserializeOwned {
    /// Its keys and parsers.
    fn schema() -> &'static Schema;

    /// The configured texts of the settings that have a parser.
    fn written(&self) -> &SettingValues;

    /// Every key, in print order.
    fn keys() -> Keys {
        Self::schema().keys()
    }

    /// Reads `file` and merges `given` over it.
    ///
    /// # Errors
    /// See [`Layers::new`].
    fn layers(file: Option<&PathBuf>, given: Vec<Assignment>) -> Result<Layers, LayerError> {
        Layers::new(Self::keys(), &Self::schema().types(&Self::default()), file, given)
    }

    /// These settings, with `layers` merged over them.
    ///
    /// # Errors
    /// A value does not fit its setting.
    fn overlay<E>(&self, layers: &mut Layers) -> Result<Self, E>
    where
        E: From<InvalidSetting> + From<figment::Error>,
    {
        let mut written = self.written().clone();
        Self::schema().take(layers, &mut written)?;
        let mut merged = layers.extract(self)?;
        merged.parse(&written);
        Ok(merged)
    }

    /// Every value by its dotted key.
    fn flat(&self) -> BTreeMap<String, Value> {
        Self::schema().flat(self, self.written())
    }

    /// Like [`Self::flat`], with each value as text.
    fn texts(&self) -> Values {
        Self::schema().texts(self, self.written())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layers::assignments;

    crate::declare_settings! {
        struct Config {
            plain: String = "007" => |text| Ok(text.into()), "Plain.";
            name: String = String::new(), "Name.";
        }
        limits: Limits {
            clients: u32 = 0, "Clients.";
        }
        more in limits: MoreLimits {
            buffer: u64 = "4KiB" => proto::units::parse_size, "Buffer.";
        }
        new: New {
            switch: bool = "false" => crate::server_config::parse_bool, "Switch.";
        }
    }

    fn load(toml: &str, set: &[&str]) -> Result<Config, Box<dyn std::error::Error>> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, toml).unwrap();
        let set: Vec<String> = set.iter().map(ToString::to_string).collect();
        let given = assignments([], "", &set, []).unwrap();
        Config::default().overlay(&mut Config::layers(Some(&file.path().to_owned()), given)?)
    }

    #[test]
    fn a_table_is_loaded_with_its_extension() {
        assert_eq!(load("", &[]).unwrap().more.buffer, 4096);
        let toml = "[limits]\nclients = 3\nbuffer = 512";
        let config = load(toml, &[]).unwrap();
        assert_eq!((config.limits.clients, config.more.buffer), (3, 512));
        assert_eq!(load(toml, &["limits.buffer=1MiB"]).unwrap().more.buffer, 1 << 20);
    }

    #[test]
    fn invalid_values_and_unknown_keys_are_refused() {
        let error = |toml| load(toml, &[]).unwrap_err().to_string();
        assert_eq!(error("new.switch = 1"), "new.switch = \"1\": expected true or false");
        assert!(error("new.swatch = true").contains("did you mean \"new.switch\""));
        assert!(error("new = true").contains("expected a table"));
        assert!(error("new = []").contains("expected a table"));
        assert!(error("[more]").contains("unknown key"));
        assert!(error("[name]").contains("name: expected text"));
        assert!(load("[new]\n[limits]", &[]).is_ok());
    }

    #[test]
    fn settings_are_printed_in_their_tables_and_can_be_loaded_again() {
        let printed = Config::keys().print(&load("", &["new.switch=true"]).unwrap().flat());
        let expected = "# Plain.\nplain = \"007\"\n\n# Name.\nname = \"\"\n\n\
            [limits]\n# Clients.\nclients = 0\n\n# Buffer.\nbuffer = \"4KiB\"\n\n\
            [new]\n# Switch.\nswitch = true\n\n";
        assert_eq!(printed, expected);
        let config = load(&printed, &[]).unwrap();
        assert_eq!((config.new.switch, config.plain.as_str()), (true, "007"));
    }

    #[test]
    #[should_panic(expected = "limits.clients is taken")]
    fn a_key_cannot_be_declared_twice() {
        Limits::declare(&mut Schema::of::<Config>());
    }
}
