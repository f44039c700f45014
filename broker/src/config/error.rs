//! What can be wrong with the settings.

use gateway::layers::LayerError;

use super::rocketmq;

/// The settings cannot be used. Nothing was started.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file, a variable, `--set` or a flag cannot be used.
    #[error(transparent)]
    Layer(LayerError),
    /// A key that RocketMQ has.
    #[error("{key} in {origin} is a setting of RocketMQ's: {instead}")]
    RocketMq {
        /// As it was written.
        key: String,
        /// The layer that holds it.
        origin: String,
        /// What it is here.
        instead: String,
    },
    /// A setting that is read once, at the start.
    #[error(
        "{key} is read when the broker starts: change it in the startup configuration and do a \
         rolling restart; settings that can be changed at run time: {live}"
    )]
    NotLive {
        /// The setting.
        key: String,
        /// Those that are not.
        live: String,
    },
    /// A value breaks the grammar of its setting.
    #[error("{0}")]
    Parse(Box<figment::Error>),
    /// A setting that has no default is absent.
    #[error("{key} is needed: {hint}")]
    Missing {
        /// The setting.
        key: &'static str,
        /// How to give it.
        hint: &'static str,
    },
    /// One value that cannot work.
    #[error("{key} = {value:?}: {why}")]
    Invalid {
        /// The setting.
        key: &'static str,
        /// Its value.
        value: String,
        /// What is wrong.
        why: String,
    },
    /// Two values that cannot work together.
    #[error("{left} = {left_value:?} and {right} = {right_value:?}: {why}")]
    Conflict {
        /// One setting.
        left: &'static str,
        /// Its value.
        left_value: String,
        /// The other setting.
        right: &'static str,
        /// Its value.
        right_value: String,
        /// The relation that must hold.
        why: &'static str,
    },
}

impl From<figment::Error> for ConfigError {
    fn from(error: figment::Error) -> Self {
        ConfigError::Parse(Box::new(error))
    }
}

impl From<LayerError> for ConfigError {
    fn from(error: LayerError) -> Self {
        match error {
            LayerError::UnknownKey { key, origin, nearest } => match rocketmq::instead(&key) {
                Some(instead) => ConfigError::RocketMq { key, origin, instead },
                None => ConfigError::Layer(LayerError::UnknownKey { key, origin, nearest }),
            },
            LayerError::BadValue { .. }
            | LayerError::NotAnAssignment(_)
            | LayerError::File { .. }
            | LayerError::Parse(_) => ConfigError::Layer(error),
        }
    }
}
