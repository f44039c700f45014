//! Errors in the settings.

use gateway_core::{auth::InvalidSetting, layers::LayerError};

use super::rocketmq;

/// The settings are invalid. Nothing was started.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file, a variable, `--set` or a flag is invalid.
    #[error(transparent)]
    Layer(LayerError),
    /// A key of RocketMQ's was used in place of ours.
    #[error("{key} in {origin} is a setting of RocketMQ's: {instead}")]
    RocketMq {
        /// As written in the layer.
        key: String,
        /// The file, variable or flag that set it.
        origin: String,
        /// The equivalent setting, or why there is none.
        instead: String,
    },
    /// The setting cannot be changed at run time.
    #[error(
        "{key} is read when the broker starts: change it in the startup configuration and do a \
         rolling restart; settings that can be changed at run time: {live}"
    )]
    NotLive {
        /// The setting.
        key: String,
        /// The settings that can be changed at run time.
        live: String,
    },
    /// A value cannot be parsed.
    #[error(transparent)]
    Parse(#[from] figment::Error),
    /// A required setting is missing.
    #[error("{key} is needed: {hint}")]
    Missing {
        /// The setting.
        key: &'static str,
        /// How to set it.
        hint: &'static str,
    },
    /// An invalid value.
    #[error("{key} = {:?}: {}", without_credentials(value), without_credentials(why))]
    Invalid {
        /// The setting.
        key: &'static str,
        /// Its value.
        value: String,
        /// The reason.
        why: String,
    },
    /// Two values conflict.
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

/// Hides the user and password of a URL in `text`, because errors end up in logs.
fn without_credentials(text: &str) -> String {
    let hidden = text.rsplit_once('@').and_then(|(before, host)| {
        let (scheme, _credentials) = before.rsplit_once("://")?;
        Some(format!("{scheme}://***@{host}"))
    });
    hidden.unwrap_or_else(|| text.to_owned())
}

impl From<InvalidSetting> for ConfigError {
    fn from(InvalidSetting { key, value, why }: InvalidSetting) -> Self {
        Self::Invalid { key, value, why }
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

#[cfg(test)]
mod tests {
    use clap::Parser;

    use crate::settings::{Args, EffectiveConfig};

    #[test]
    fn a_refused_url_is_shown_without_its_password() {
        for setting in [
            "backup.url=s3://id:hunter2@bucket/mq",
            "backup.url=s3://id:a/hunter2@bucket/mq",
            "tier.url=s3://bucket/mq?endpoint=http://id:hunter2@store:9000",
            "restore.from=s3://bucket/mq?endpoint=http://id:a/hunter2@store",
        ] {
            let args = Args::parse_from(["broker", "--dev", "--set", setting]);
            let error = EffectiveConfig::load(&args, []).unwrap_err().to_string();
            assert!(error.contains("://***@") && !error.contains("hunter2"), "{error}");
        }
    }
}
