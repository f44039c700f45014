//! The same frames go to RaftMQ and to Apache RocketMQ: one for each request code that is served,
//! in the dialects of old and new clients. RaftMQ must accept what RocketMQ accepts, and respond
//! with every member that RocketMQ writes. The text files list the exceptions, with their reasons.

mod client;
mod metrics;
mod script;
mod shape;

use std::collections::BTreeSet;

use tests::rocketmq::{self, RocketMq};
use tests::security::Secured;
use tests::{Cluster, binaries};

use self::client::{Dialect, Received};
use self::script::{Servers, Step};
use crate::differential::until_registered;
use crate::outcomes::assert_listed;

/// The version ordinal of RocketMQ 4.9.4.
const STANDARD_JSON_VERSION: i32 = 401;
const JAVA_5: Dialect = Dialect {
    name: "java5",
    language: "JAVA",
    version: 513,
    leaves_unescaped: false,
    capitalizes: false,
};
const DIALECTS: [Dialect; 4] = [
    JAVA_5,
    Dialect { name: "java3", version: 79, leaves_unescaped: true, ..JAVA_5 },
    Dialect { name: "dotnet", language: "DOTNET", version: 373, capitalizes: true, ..JAVA_5 },
    Dialect { name: "cpp", language: "CPP", version: 409, ..JAVA_5 },
];
/// Users without authentication, and lite topics. The thread that batches the ends of transactions
/// spins once its interval has passed, so here it writes each at once.
const BROKER_CONF: &str = "transactionOpBatchInterval=3600000
transactionOpMsgMaxSize=1
enableLmq=true
enableMultiDispatch=true
authenticationMetadataProvider=org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider
authorizationMetadataProvider=org.apache.rocketmq.auth.authorization.provider.LocalAuthorizationMetadataProvider
";

fn rocketmq_servers() -> Servers {
    let address = |text: &str| text.parse().expect("an address");
    Servers {
        name_server: address(rocketmq::NAME_SERVER),
        broker: address(rocketmq::BROKER_ADDRESS),
    }
}

#[test]
fn the_script_has_every_request_code() {
    let file = binaries::repository().join("gateway/remoting/src/request_code.rs");
    let source = std::fs::read_to_string(file).expect("the request codes");
    let codes = source.lines().filter_map(|line| line.split_once(": i32 = ")?.1.strip_suffix(';'));
    let served: BTreeSet<i32> =
        codes.map(|it| it.replace('_', "").parse().expect("a code")).collect();
    assert_eq!(served, script::steps().iter().map(|step| step.code).collect());
}

#[test]
fn only_known_differences_from_rocketmq_5() {
    compare(5, rocketmq::install(), BROKER_CONF);
}

#[test]
fn only_known_differences_from_rocketmq_4() {
    compare(4, rocketmq::install_4(), "");
}

/// In audit mode, where only the requests that manage users must be signed.
async fn start_with_users() -> Secured {
    let secured = Secured::lay_out(Cluster::of(3)).await;
    let settings = secured.settings("audit", &[]);
    secured.cluster.nameservers[0].process().set_extra(settings.clone());
    secured.cluster.nameservers[0].start();
    secured.start_group(&secured.cluster.groups[0], &settings).await;
    secured.until_admin_is_known().await;
    secured
}

fn compare(release: u32, jars: String, broker_conf: &str) {
    let name = format!("wire::only_known_differences_from_rocketmq_{release}");
    tests::network::on_loopback_only(&name, async {
        let _server = RocketMq::start_classic(jars, broker_conf).await;
        until_registered().await;
        let secured = start_with_users().await;
        let cluster = &secured.cluster;
        let broker = cluster.followers().await[0].addresses.client;
        let own = Servers { name_server: cluster.nameservers[0].address, broker };
        let steps = script::steps();
        let mut found = BTreeSet::new();
        for mut dialect in DIALECTS {
            // RocketMQ 5.5 no longer reads such a header.
            dialect.capitalizes &= release == 4;
            let (ours, theirs) = tokio::join!(
                script::run(&steps, dialect, own, Some(&secured.admin)),
                script::run(&steps, dialect, rocketmq_servers(), None)
            );
            for (step, (ours, theirs)) in steps.iter().zip(ours.iter().zip(&theirs)) {
                let differences = differences(step, ours.as_ref(), theirs.as_ref(), release);
                // Only the syntax may depend on the client's version.
                let age = if dialect.version < STANDARD_JSON_VERSION { "old" } else { "new" };
                let line = |difference: String| {
                    if difference.starts_with("syntax") {
                        format!("{}: {difference}, for {age} clients", step.name)
                    } else {
                        format!("{}: {difference}", step.name)
                    }
                };
                found.extend(differences.into_iter().map(line));
            }
        }
        cluster.no_panics();
        assert_listed(&format!("tests/tests/large_clients/wire/rocketmq-{release}.txt"), &found);
    });
}

fn differences(
    step: &Step,
    ours: Option<&Received>,
    theirs: Option<&Received>,
    release: u32,
) -> BTreeSet<String> {
    let outcome = |received: Option<&Received>| {
        received.map_or_else(|| "nothing".to_owned(), |it| format!("code {}", it.frame.code))
    };
    let only = |difference: String| {
        let remarks = [ours, theirs].map(|received| received.map(|it| &it.frame.remark));
        eprintln!("{}: {difference}; the remarks are {remarks:?}", step.name);
        BTreeSet::from([difference])
    };
    match (ours, theirs) {
        // The script has requests that version 4 does not know.
        _ if !step.expects(theirs) && release == 4 => BTreeSet::new(),
        _ if !step.expects(theirs) => only(format!("RocketMQ sends {}", outcome(theirs))),
        (Some(ours), Some(theirs)) if step.expects(Some(ours)) => shape::differences(ours, theirs),
        _ => only(format!("{}, not {}", outcome(ours), outcome(theirs))),
    }
}
