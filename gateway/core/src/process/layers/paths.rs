//! Settings that name a file or a directory.

use std::path::{Path, PathBuf};

use clap::builder::{PathBufValueParser, TypedValueParser};
use figment::providers::Serialized;

use super::{LayerError, Layers};

/// The endings of their keys.
const SUFFIXES: [&str; 4] = ["_file", "_dir", "tls.certificates", "tls.key"];

/// The parser of a flag that takes a path. Shells do not expand the `~` of `--flag=~/path`.
pub fn path_flag() -> impl TypedValueParser<Value = PathBuf> {
    PathBufValueParser::new().try_map(|path| proto::home::expand(&path, None))
}

impl Layers {
    /// Expands the home directory in paths; see [`proto::home::expand`].
    ///
    /// # Errors
    /// A path cannot be expanded.
    pub fn expand_home(&mut self, home: Option<&Path>) -> Result<(), LayerError> {
        for key in
            self.origins.keys().filter(|key| SUFFIXES.iter().any(|suffix| key.ends_with(suffix)))
        {
            let Ok(written) = self.figment.extract_inner::<PathBuf>(key) else { continue };
            let path = proto::home::expand(&written, home).map_err(|why| {
                LayerError::message(format!("{key} = {written:?}: {}", self.located(key, why)))
            })?;
            if path.starts_with("~") {
                let found = std::path::absolute(&path).unwrap_or(written);
                self.warnings.push(format!(
                    "{key}: ~ is not expanded, because {} holds data. Write that path instead",
                    found.display()
                ));
            } else if path.to_string_lossy().contains("${") || path.starts_with("$HOME") {
                let found = std::path::absolute(&path).unwrap_or(written);
                self.warnings.push(format!(
                    "{key}: a variable is not expanded, so the path is {}. Only a leading \
                     ${{user.home}} or $HOME is expanded, unless the path as written holds data",
                    found.display()
                ));
            }
            self.figment = std::mem::take(&mut self.figment).merge(Serialized::default(key, path));
        }
        Ok(())
    }
}
