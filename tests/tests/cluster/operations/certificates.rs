//! Certificates that expire, and files in formats that the servers do not read.

use std::fs;
use std::ops::Range;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use gateway_core::TlsConfig;
use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair, date_time_ymd};
use rustix::process::{Pid, Signal, kill_process};
use tests::cluster::ELECTION;
use tests::tls::certificate_of;
use tests::wall_clock::WallClock;
use tests::{Cluster, eventually};

use super::assert_contains;
use super::prometheus::{Scrape, assert_fire, scrape};

const DAY: i64 = 24 * 60 * 60;
const VALID: Range<i64> = -300..300;
const EXPIRED: Range<i64> = -300..-1;
const METRIC: &str = "tls_expiry_timestamp_seconds";

/// The certificate files of a broker and a NameServer. Days count from `now`.
struct Files<'a> {
    cluster: &'a Cluster,
    now: i64,
}

impl<'a> Files<'a> {
    fn of(cluster: &'a Cluster) -> Self {
        let settings =
            [("certificate_file", "node.pem"), ("key_file", "node.key"), ("ca_file", "ca.pem")]
                .map(|(key, name)| {
                    format!("--set=tls.{key}={}", cluster.scratch.path().join(name).display())
                        .into()
                });
        cluster.nodes[0].process().set_extra(settings.to_vec());
        cluster.nameservers[0].process().set_extra(settings.to_vec());
        Self { cluster, now: (proto::clock::wall_now().0 / 1000).cast_signed() }
    }

    /// Writes a chain with these validities, and returns the node's certificate.
    fn write(&self, [node, intermediate, root]: [Range<i64>; 3]) -> String {
        let params = |name: &str, days: Range<i64>| {
            let host = self.cluster.nameservers[0].address.ip().to_string();
            let mut params = CertificateParams::new([host]).expect("a name");
            params.distinguished_name.push(DnType::CommonName, name);
            let time = |day: i64| {
                date_time_ymd(1970, 1, 1)
                    + Duration::from_secs((self.now + day * DAY).cast_unsigned())
            };
            params.not_before = time(days.start);
            params.not_after = time(days.end);
            if name != "node" {
                params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
            }
            (params, KeyPair::generate().expect("a key"))
        };
        let sign = |(params, key): &(CertificateParams, KeyPair),
                    by: &(CertificateParams, KeyPair)| {
            params.signed_by(key, &Issuer::from_params(&by.0, &by.1)).expect("a certificate").pem()
        };
        let node = params("node", node);
        let intermediate = params("intermediate", intermediate);
        let root = params("root", root);
        let retired = params("retired", EXPIRED);
        let leaf = sign(&node, &intermediate);
        for (name, text) in [
            // As `cat` joins a file that lacks its last line break.
            ("node.pem", leaf.trim_end().to_owned() + &sign(&intermediate, &root)),
            ("node.key", node.1.serialize_pem()),
            ("ca.pem", sign(&retired, &retired) + &sign(&root, &root)),
        ] {
            fs::write(self.cluster.scratch.path().join(name), text).expect("a file");
        }
        leaf
    }

    fn logs(&self) -> [String; 2] {
        [self.cluster.nodes[0].process().log(), self.cluster.nameservers[0].process().log()]
    }

    /// Sends SIGHUP to both servers, and waits until each has logged `text`.
    async fn reload(&self, text: &str) {
        let before = self.logs().map(|log| log.len());
        let pids =
            [self.cluster.nodes[0].process().pid(), self.cluster.nameservers[0].process().pid()];
        for pid in pids {
            let pid = Pid::from_raw(pid.expect("it runs").cast_signed()).expect("a pid");
            kill_process(pid, Signal::HUP).expect("a signal");
        }
        self.until_logged(before, text).await;
    }

    async fn until_logged(&self, before: [usize; 2], text: &str) {
        eventually(text, ELECTION, async || {
            let logs = self.logs();
            let logged = logs.iter().zip(before).all(|(log, before)| log[before..].contains(text));
            logged.then_some(()).ok_or_else(|| logs.concat())
        })
        .await;
    }

    async fn assert_served(&self, leaf: &str) {
        for address in self.cluster.access_points() {
            assert_eq!(certificate_of(address).await.expect("a handshake"), leaf);
        }
    }

    /// The expiry metrics of both servers. They count from `now`, as promtool's clock does.
    async fn expiry(&self, days: [i32; 2]) -> Scrape {
        let mut series = eventually("both servers export the expiry", ELECTION, async || {
            let mut series = scrape(self.cluster).await;
            series.retain(|name, _| name.contains(METRIC));
            if series.len() == 4 { Ok(series) } else { Err(format!("{series:?}")) }
        })
        .await;
        for (name, value) in &mut series {
            *value -= self.now as f64;
            let days = days[usize::from(name.contains("file=\"ca\""))];
            assert_eq!(*value, f64::from(days) * DAY as f64, "{name}");
        }
        series
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn sighup_keeps_the_old_certificate_unless_the_new_chain_is_valid() {
    let cluster = Cluster::of(1).lay_out().await;
    let files = Files::of(&cluster);
    let old = files.write([VALID, -300..200, -300..20_000]);
    cluster.heal();
    cluster.topic("orders", 1).await;
    for (chain, reason) in [
        ([EXPIRED, VALID, VALID], "certificate 1 expired at"),
        ([1..300, VALID, VALID], "certificate 1 is not valid before"),
        ([VALID, EXPIRED, VALID], "certificate 2 expired at"),
        ([VALID, VALID, EXPIRED], "ca.pem"),
    ] {
        files.write(chain);
        files.reload(reason).await;
        files.assert_served(&old).await;
    }
    let healthy = files.expiry([200, 20_000]).await;

    let new = files.write([-300..10, VALID, VALID]);
    files.reload("certificate 1 expires at").await;
    files.assert_served(&new).await;
    for (series, value) in files.expiry([10, 300]).await {
        if series.contains("file=\"certificate\"") {
            assert_fire(&healthy, &[(series, value)].into(), &[], 1, &["CertificateExpiresSoon"]);
        }
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_files_are_reloaded_without_a_signal_unless_they_are_invalid() {
    let cluster = Cluster::of(1).lay_out().await;
    let files = Files::of(&cluster);
    let old = files.write([VALID, VALID, VALID]);
    cluster.heal();
    cluster.topic("orders", 1).await;
    files.write([EXPIRED, VALID, VALID]);
    files.until_logged([0, 0], "the old ones stay in use").await;
    files.assert_served(&old).await;
    let new = files.write([VALID, VALID, VALID]);
    files.until_logged([0, 0], "cluster secret reloaded").await;
    files.assert_served(&new).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_certificate_is_reported_at_start_and_the_node_stays_ready() {
    let cluster = Cluster::of(1).lay_out().await;
    let files = Files::of(&cluster);
    files.write([EXPIRED, VALID, VALID]);
    cluster.heal();
    cluster.topic("orders", 1).await;
    for log in files.logs() {
        assert_contains(&log, &["certificate 1 expired at", "node.pem"]);
    }
    eventually("both are ready", ELECTION, async || {
        let ready = cluster.nodes[0].is_ready().await && cluster.nameservers[0].is_ready().await;
        ready.then_some(()).ok_or_else(String::new)
    })
    .await;
    assert_fire(&Scrape::new(), &files.expiry([-1, 300]).await, &[], 1, &["CertificateExpired"]);
    // The cluster secret can still be rotated.
    files.reload("cluster secret reloaded").await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_node_warns_when_the_expiry_comes_near() {
    let cluster = Cluster::of(1).lay_out().await;
    let files = Files::of(&cluster);
    let node = &cluster.nodes[0];
    files.write([VALID, -300..900, -300..900]);
    let clock = WallClock::of(node);
    cluster.heal();
    cluster.topic("orders", 1).await;
    assert!(!node.process().log().contains("expire"));
    clock.set_offset(280 * DAY);
    node.says(0, "certificate 1 expires at").await;
    cluster.finish().await;
}

fn shell(dir: &Path, line: &str) {
    let output = Command::new("sh").args(["-ec", line]).current_dir(dir).output().expect("a shell");
    assert!(output.status.success(), "{line}: {output:?}");
}

#[test]
fn an_unusable_file_names_its_cause_and_a_conversion_that_works() {
    const NEW_KEY: &str = "genpkey -algorithm EC -pkeyopt ec_paramgen_curve";
    let scratch = tempfile::tempdir().expect("a directory");
    let dir = scratch.path();
    shell(
        dir,
        &format!(
            "openssl {NEW_KEY}:P-256 -out key; openssl req -x509 -key key -subj /CN=node -out chain"
        ),
    );
    let pkcs12 = "pkcs12 -export -in chain -inkey key -passout pass:secret";
    for (is_key, make, cause, converts) in [
        (true, "pkey -in key -aes256 -passout pass:secret", "encrypted", true),
        (true, "ec -in key -aes256 -passout pass:secret", "encrypted", true),
        (true, "pkey -in key -outform DER", "DER", true),
        (true, "pkcs8 -topk8 -in key -outform DER -passout pass:secret", "DER", true),
        (true, pkcs12, "PKCS#12", true),
        (true, "ec -in key -no_public", "lacks its public key", true),
        (true, "ec -in key -param_enc explicit", "explicit curve parameters", true),
        (true, &format!("{NEW_KEY}:P-521"), "unsupported key: ECDSA P-521", false),
        (
            true,
            "genpkey -algorithm RSA -pkeyopt rsa_keygen_bits:1024",
            "unsupported key: RSA",
            false,
        ),
        (true, &format!("{NEW_KEY}:P-256"), "does not match", false),
        (false, "x509 -in chain -outform DER", "DER", true),
        (false, pkcs12, "PKCS#12", true),
        (false, "crl2pkcs7 -nocrl -certfile chain", "PKCS#7", true),
        (false, "crl2pkcs7 -nocrl -certfile chain -outform DER", "PKCS#7", true),
    ] {
        let load = |name: &str| {
            if is_key {
                TlsConfig::from_files(&dir.join("chain"), &dir.join(name))
            } else {
                TlsConfig::from_files(&dir.join(name), &dir.join("key"))
            }
        };
        shell(dir, &format!("rm -f given*; openssl {make} -out given"));
        let error = format!("{:#}", anyhow::Error::new(load("given").expect_err(make)));
        assert_contains(&error, &["given", cause, "`openssl "]);
        if converts {
            let command = error.split('`').nth(1).expect("a command");
            let password = if make.contains("-passout") { "-passin pass:secret" } else { "" };
            shell(dir, &format!("{command} {password}"));
            load(if is_key { "given.key" } else { "given.pem" }).expect(command);
        }
    }
}
