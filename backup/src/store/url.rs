//! The URL of a store, with its options.

use std::{
    collections::BTreeMap,
    fmt,
    path::{Path, PathBuf},
    str::FromStr,
};

use object_store::path::Path as Key;
use reqwest::Url;

/// The options of an `s3://` URL, with their values if those are a fixed set.
const OPTIONS: [(&str, &[&str]); 8] = [
    ("endpoint", &[]),
    ("region", &[]),
    ("addressing", &["path", "virtual"]),
    ("encryption", &["AES256", "aws:kms", "aws:kms:dsse"]),
    ("kms_key_id", &[]),
    ("credentials", &["environment", "instance"]),
    ("env_prefix", &[]),
    ("storage_class", STORAGE_CLASSES),
];
/// Those whose objects can be read at once.
const STORAGE_CLASSES: &[&str] = &[
    "STANDARD",
    "STANDARD_IA",
    "ONEZONE_IA",
    "INTELLIGENT_TIERING",
    "GLACIER_IR",
    "REDUCED_REDUNDANCY",
    "NEARLINE",
    "COLDLINE",
];
const EXPECTED: &str = "expected s3://BUCKET/PREFIX or file:///PATH";
const NO_KEYS: &str = "a URL takes no credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";

/// `s3://BUCKET/PREFIX?OPTION=VALUE&...` or `file:///PATH`. It never holds a secret.
#[derive(Debug, Clone)]
pub struct StoreUrl {
    text: String,
    /// `None` for the file system.
    pub(super) bucket: Option<String>,
    pub(super) prefix: Key,
    options: BTreeMap<&'static str, String>,
}

impl StoreUrl {
    /// Parses a URL, or the path of a directory.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn or_path(text: impl AsRef<Path>) -> Result<Self, String> {
        let path = text.as_ref();
        if let Some(url) = path.to_str().filter(|text| text.contains("://")) {
            return url.parse();
        }
        let path = path.canonicalize().map_err(|error| format!("{}: {error}", path.display()))?;
        Url::from_file_path(path).map_err(|()| EXPECTED)?.as_str().parse()
    }

    /// The directory of a `file://` URL.
    pub fn directory(&self) -> Option<PathBuf> {
        self.bucket.is_none().then(|| Path::new("/").join(self.prefix.as_ref()))
    }

    /// The directory, if `mqadmin backup` wrote it.
    pub fn backup_directory(&self) -> Option<PathBuf> {
        self.directory().filter(|dir| dir.join(proto::backup::MANIFEST).is_file())
    }

    pub(super) fn option(&self, name: &str) -> Option<&str> {
        self.options.get(name).map(String::as_str)
    }

    /// The text in one notation, so that equal URLs have equal texts.
    pub fn canonical(&self) -> String {
        let scheme = if self.bucket.is_some() { "s3" } else { "file" };
        let location =
            format!("{scheme}://{}/{}", self.bucket.as_deref().unwrap_or_default(), self.prefix);
        let options = self
            .options
            .iter()
            .map(|(name, value)| format!("{name}={}", value.trim_end_matches('/')));
        let options = Vec::from_iter(options).join("&");
        if options.is_empty() { location } else { format!("{location}?{options}") }
    }
}

impl FromStr for StoreUrl {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let url = Url::parse(text).map_err(|_| EXPECTED)?;
        if url.authority().contains('@') {
            return Err(NO_KEYS.into());
        }
        let bucket = match (url.scheme(), url.host_str(), url.port(), url.fragment()) {
            ("s3", Some(bucket), None, None) => Some(bucket.to_owned()),
            ("file", None, None, None) if url.query().is_some() => {
                return Err("a file:// URL takes no options".into());
            }
            ("file", None, None, None) if text.contains(":/") => None,
            ("http" | "https", ..) | ("s3", _, Some(_), _) => {
                return Err("expected s3://BUCKET/PREFIX?endpoint=https://HOST:PORT".into());
            }
            _ => return Err(EXPECTED.into()),
        };
        let prefix = Key::from_url_path(url.path()).map_err(|error| error.to_string())?;
        let mut options = BTreeMap::new();
        for (name, value) in url.query_pairs() {
            let Some((name, values)) = OPTIONS.into_iter().find(|option| option.0 == name) else {
                let known = OPTIONS.map(|(name, _)| name).join(", ");
                return Err(format!("unknown option {name}: expected {known}"));
            };
            if !values.is_empty() && !values.contains(&&*value) {
                return Err(format!("{name} must be {}", values.join(" or ")));
            }
            if value.is_empty() || options.insert(name, value.into_owned()).is_some() {
                return Err(format!("{name} must have one value"));
            }
        }
        let url = StoreUrl { text: text.trim().to_owned(), bucket, prefix, options };
        url.option("endpoint").map(parse_endpoint).transpose()?;
        let uses_kms = url.option("encryption").is_some_and(|kind| kind.starts_with("aws:kms"));
        if url.option("kms_key_id").is_some() && !uses_kms {
            return Err("kms_key_id needs encryption=aws:kms".into());
        }
        if url.option("env_prefix").is_some() && url.option("credentials") == Some("instance") {
            return Err("env_prefix and credentials=instance exclude each other".into());
        }
        Ok(url)
    }
}

pub(super) fn parse_endpoint(text: &str) -> Result<Url, String> {
    match Url::parse(text) {
        Ok(url) if url.authority().contains('@') => Err(NO_KEYS.into()),
        Ok(url) if matches!(url.scheme(), "http" | "https") => Ok(url),
        _ => Err(format!("the endpoint {text:?} is not an https:// or http:// URL")),
    }
}

impl fmt::Display for StoreUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_in_a_url_is_dropped() {
        for (text, error) in [
            ("/backups", "file:///PATH"),
            ("file://backups/mq", "file:///PATH"),
            ("gs://b/p", "s3://BUCKET"),
            ("s3:///p", "s3://BUCKET"),
            ("s3://b/p#x", "s3://BUCKET"),
            ("s3://minio:9000/b", "endpoint="),
            ("s3://key:secret@b/p", "AWS_ACCESS_KEY_ID"),
            ("s3://b?endpoint=minio:9000", "https://"),
            ("s3://b?sse=AES256", "unknown option sse"),
            ("s3://b?encryption=yes", "AES256 or"),
            ("s3://b?storage_class=DEEP_ARCHIVE", "STANDARD_IA or"),
            ("s3://b?env_prefix=T_&credentials=instance", "exclude"),
            ("s3://b?kms_key_id=k", "needs encryption"),
            ("s3://b?region=a&region=b", "one value"),
            ("file:///b?encryption=AES256", "no options"),
        ] {
            let found = text.parse::<StoreUrl>().unwrap_err();
            assert!(found.contains(error), "{text}: {found}");
        }
        let url: StoreUrl = "file:///my backups/mq/".parse().unwrap();
        assert_eq!(url.directory().unwrap(), Path::new("/my backups/mq"));
    }
}
