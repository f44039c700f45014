//! initSecurity, issueCertificate.

use std::{
    fs::{self, File, Permissions},
    io::Write as _,
    os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, ensure};
use clap::{Args, value_parser};
use rand::distr::{Alphanumeric, SampleString};
use serde::Serialize;
use serde_json::Value;

use super::certificates::{self, Authority, Issued};
use crate::output::Report;

/// Length of a generated alphanumeric secret: 256 bits.
const SECRET_CHARS: usize = 43;
const FIRST_USER: &str = "admin";

#[derive(Debug, Args)]
struct Validity {
    /// How long node and client certificates are valid.
    #[arg(long, default_value_t = 730, value_parser = value_parser!(u16).range(1..=3650))]
    days: u16,
}

#[derive(Debug, Args)]
pub(crate) struct Init {
    /// Directory for the files. No file is overwritten.
    #[arg(long)]
    dir: PathBuf,
    /// All host names and IP addresses by which nodes are reached, comma-separated.
    #[arg(long, required = true, value_delimiter = ',', value_parser = certificates::host)]
    hosts: Vec<String>,
    #[command(flatten)]
    validity: Validity,
}

#[derive(Serialize)]
#[serde(untagged)]
enum Written {
    Cluster { files: Vec<String>, expires: String, user: &'static str, settings: String },
    Certificate { files: Vec<String>, expires: String },
}

impl Init {
    pub(crate) fn run(self) -> Result<Report> {
        let (authority, ca) = Authority::generate()?;
        let node = authority.issue("node", &self.hosts, self.validity.days)?;
        let client = authority.issue("client", &[], self.validity.days)?;
        let expires = node.expires.to_string();
        let secret = || Alphanumeric.sample_string(&mut rand::rng(), SECRET_CHARS);
        let admin = format!("accessKey: {FIRST_USER}\nsecretKey: {}\n", secret());
        let mut files = vec![
            ("cluster.secret".into(), secret() + "\n"),
            ("admin.yml".into(), admin),
            ("metrics.token".into(), secret() + "\n"),
        ];
        files.extend([pair("ca", ca), pair("node", node), pair("client", client)].concat());
        let dir = std::path::absolute(&self.dir)?;
        create_directory(&dir).with_context(|| format!("create {}", dir.display()))?;
        let written = write_new(&dir, &files)?;

        // A JSON string is a TOML string.
        let path = |name| Value::from(dir.join(name).to_string_lossy());
        let settings = format!(
            "[auth]\nmode = \"enforce\"\nsecret_file = {}\ninitial_user_file = {} # brokers only\n\n\
             [tls]\nmode = \"required\"\ncertificate_file = {}\nkey_file = {}\nca_file = {}\n",
            path("cluster.secret"),
            path("admin.yml"),
            path("node.pem"),
            path("node.key"),
            path("ca.pem"),
        );
        let text = format!(
            "wrote {} files to {}; the certificates expire on {expires}\n\
             Keep ca.key off the nodes. Add to the settings of every broker and NameServer:\n\n\
             {settings}\nIn a broker.conf, write them as auth.mode=enforce, without quotes.\n\
             For mqadmin and mqbench:\n\n\
             export RAFTMQ_CREDENTIALS_FILE={}\nexport RAFTMQ_TLS_CA_FILE={}\n\n\
             Prometheus needs the bearer token in metrics.token. Keep that file beside cluster.secret.\n\
             A running cluster changes over in steps: see docs/operations/security.md.",
            written.len(),
            dir.display(),
            path("admin.yml"),
            path("ca.pem"),
        );
        let output = Written::Cluster { files: written, expires, user: FIRST_USER, settings };
        Ok(Report::new(output).document(&text))
    }
}

#[derive(Debug, Args)]
pub(crate) struct Issue {
    /// The directory with ca.key.
    #[arg(long)]
    dir: PathBuf,
    /// Writes NAME.pem and NAME.key there. No file is overwritten.
    #[arg(long, value_parser = file_stem)]
    name: String,
    /// For a node: all host names and IP addresses by which it is reached, comma-separated.
    #[arg(long, value_delimiter = ',', value_parser = certificates::host)]
    #[arg(required_unless_present = "client", conflicts_with = "client")]
    hosts: Vec<String>,
    /// For a client of a cluster with mutual TLS.
    #[arg(long)]
    client: bool,
    #[command(flatten)]
    validity: Validity,
}

fn file_stem(text: &str) -> Result<String, &'static str> {
    let legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let valid = !text.is_empty() && text.chars().all(legal);
    valid.then(|| text.to_owned()).ok_or("expected letters, digits or ._-")
}

impl Issue {
    pub(crate) fn run(self) -> Result<Report> {
        let path = self.dir.join("ca.key");
        let read = || Authority::from_key(&fs::read_to_string(&path)?);
        let authority = read().with_context(|| format!("read {}", path.display()))?;
        let issued = authority.issue(&self.name, &self.hosts, self.validity.days)?;
        let expires = issued.expires.to_string();
        let written = write_new(&self.dir, &pair(&self.name, issued))?;
        let text = format!("wrote {}; the certificate expires on {expires}", written.join(" and "));
        Ok(Report::new(Written::Certificate { files: written, expires }).line(text))
    }
}

fn pair(name: &str, issued: Issued) -> [(String, String); 2] {
    [(format!("{name}.pem"), issued.certificate), (format!("{name}.key"), issued.key)]
}

/// Creates a directory with mode 0700. One that already holds files keeps its mode.
fn create_directory(dir: &Path) -> std::io::Result<()> {
    fs::create_dir_all(dir)?;
    if fs::read_dir(dir)?.next().is_none() {
        fs::set_permissions(dir, Permissions::from_mode(0o700))?;
    }
    Ok(())
}

/// Writes all files or none, with mode 0600. Returns their paths.
fn write_new(dir: &Path, files: &[(String, String)]) -> Result<Vec<String>> {
    for (name, _) in files {
        let path = dir.join(name);
        ensure!(path.symlink_metadata().is_err(), "{} exists; nothing was written", path.display());
    }
    let mut created = Vec::new();
    let result = files.iter().try_for_each(|(name, text)| {
        let path = dir.join(name);
        let mut write = || {
            let mut file = File::options().write(true).create_new(true).mode(0o600).open(&path)?;
            created.push(path.clone());
            file.write_all(text.as_bytes())?;
            file.sync_all()
        };
        write().with_context(|| format!("write {}", path.display()))
    });
    if result.is_err() {
        for path in &created {
            // The original error is the one to report.
            let _ = fs::remove_file(path);
        }
    }
    result.map(|()| created.iter().map(|path| path.display().to_string()).collect())
}
