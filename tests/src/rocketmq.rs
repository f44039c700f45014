//! Apache RocketMQ from Maven: a NameServer, and a broker with its proxy. They listen on all
//! interfaces at fixed ports, so start them in [`crate::network::on_loopback_only`].

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use proto::v2::MessageType;
use tokio::sync::Mutex;

use crate::process::Process;
use crate::rpc::Rpc;
use crate::scratch::Scratch;
use crate::{binaries, eventually, installation};

/// The gRPC address.
pub const PROXY: &str = "127.0.0.1:8081";
pub const NAME_SERVER: &str = "127.0.0.1:9876";
pub const BROKER_ADDRESS: &str = "127.0.0.1:10911";
const TIMEOUT: Duration = Duration::from_secs(120);
const BROKER_CONF: &str = "brokerName=broker-a
brokerIP1=127.0.0.1
brokerIP2=127.0.0.1
namesrvAddr=127.0.0.1:9876
enablePropertyFilter=true
recallMessageEnable=true
traceTopicEnable=true
transactionCheckInterval=3000
waitTimeMillsInSendQueue=5000
mappedFileSizeCommitLog=67108864
";
const LITE_TOPICS_CONF: &str = "enableLmq=true
enableMultiDispatch=true
";
const PROXY_CONF: &str = r#"{"rocketMQClusterName": "DefaultCluster", "namesrvAddr": "127.0.0.1:9876",
"localServeAddr": "127.0.0.1", "remotingAccessAddr": "127.0.0.1",
    "grpcClientConsumerMinLongPollingTimeoutMillis": 100}"#;

/// A server's name, its main class with arguments, and the text that it prints once it is ready.
type Launch = (&'static str, &'static str, &'static str);
const NAMESRV: Launch = ("namesrv", "namesrv.NamesrvStartup", "boot success");
const BROKER: Launch = ("broker", "broker.BrokerStartup -c broker.conf", "boot success");
const BROKER_AND_PROXY: Launch = (
    "proxy",
    "proxy.ProxyStartup -pm local -pc proxy.json -bc broker.conf",
    "startup successfully",
);
const CLUSTER_PROXY: Launch =
    ("proxy", "proxy.ProxyStartup -pm cluster -pc proxy.json", "startup successfully");

/// Downloads the jars if necessary, and returns their class path.
///
/// # Panics
/// When Maven fails.
#[must_use]
pub fn install() -> String {
    install_project("rocketmq")
}

/// The same for RocketMQ 4.9.
#[must_use]
pub fn install_4() -> String {
    install_project("rocketmq-4")
}

fn install_project(name: &str) -> String {
    let pom = binaries::repository().join(format!("tests/clients/{name}/pom.xml"));
    let directory = binaries::target().join("clients").join(name);
    let list = directory.join("classpath");
    installation::once(&directory, &pom, || {
        let mut maven = Command::new("mvn");
        maven.args(["-q", "-B", "dependency:build-classpath", "-f"]).arg(&pom);
        maven.arg(format!("-Dmdep.outputFile={}", list.display()));
        installation::run(&mut maven, "Maven Central must be reachable");
    });
    fs::read_to_string(list).expect("a class path")
}

/// The running servers; they are killed when this is dropped.
#[derive(Debug)]
pub struct RocketMq {
    servers: Vec<Process>,
    class_path: String,
    /// One mqadmin JVM at a time.
    admin: Mutex<()>,
    home: Scratch,
}

impl RocketMq {
    /// # Panics
    /// When a server does not start.
    pub async fn start(class_path: String) -> Self {
        Self::launch(class_path, BROKER_CONF, &[NAMESRV, BROKER_AND_PROXY]).await
    }

    /// Without a proxy, and with these further lines of `broker.conf`.
    ///
    /// # Panics
    /// When a server does not start.
    pub async fn start_classic(class_path: String, broker_conf: &str) -> Self {
        Self::launch(class_path, &[BROKER_CONF, broker_conf].concat(), &[NAMESRV, BROKER]).await
    }

    /// With the proxy in a process of its own: in local mode it does not implement lite topics.
    ///
    /// # Panics
    /// When a server does not start.
    pub async fn start_with_lite_topics(class_path: String) -> Self {
        let broker_conf = [BROKER_CONF, LITE_TOPICS_CONF].concat();
        Self::launch(class_path, &broker_conf, &[NAMESRV, BROKER, CLUSTER_PROXY]).await
    }

    async fn launch(class_path: String, broker_conf: &str, servers: &[Launch]) -> Self {
        let mut this = Self::lay_out(class_path);
        this.write("broker.conf", broker_conf);
        this.write("proxy.json", PROXY_CONF);
        for &(name, line, ready) in servers {
            let server = this.server(name, line, ready).await;
            this.servers.push(server);
        }
        this
    }

    /// Creates `ROCKETMQ_HOME`, and starts nothing.
    #[must_use]
    pub fn lay_out(class_path: String) -> Self {
        let this =
            Self { servers: Vec::new(), class_path, admin: Mutex::new(()), home: Scratch::new() };
        let hostname = fs::read_to_string("/proc/sys/kernel/hostname").expect("a host name");
        this.write("hosts", &format!("127.0.0.1 localhost {hostname}"));
        // RocketMQ 4 does not start without them.
        for server in ["namesrv", "broker"] {
            let silent = r#"<configuration><root level="OFF"/></configuration>"#;
            this.write(&format!("conf/logback_{server}.xml"), silent);
        }
        this
    }

    /// Writes a file below `ROCKETMQ_HOME`, which is the servers' working directory.
    pub fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.home.path().join(name);
        fs::create_dir_all(path.parent().expect("it is below the home")).expect("a directory");
        fs::write(&path, text).expect("a configuration file");
        path
    }

    /// Starts a main class with its arguments, and waits until it prints `ready`.
    pub async fn server(&self, name: &str, line: &str, ready: &str) -> Process {
        let server = self.java(name, line);
        eventually(name, TIMEOUT, async || {
            if server.log().contains(ready) { Ok(()) } else { Err(server.tail()) }
        })
        .await;
        server
    }

    /// The system property with which a JVM finds this machine's name on loopback.
    #[must_use]
    pub fn hosts_property(&self) -> String {
        format!("jdk.net.hosts.file={}", self.home.path().join("hosts").display())
    }

    fn java(&self, name: &str, line: &str) -> Process {
        let home = self.home.path().display();
        let mut arguments =
            vec![format!("-Duser.home={home}"), "-cp".into(), self.class_path.clone()];
        arguments.extend(
            ["java.nio", "sun.nio.ch", "jdk.internal.ref"]
                .map(|package| format!("--add-opens=java.base/{package}=ALL-UNNAMED")),
        );
        let line = format!(
            "-Xmx1g -XX:TieredStopAtLevel=1 -Djdk.net.hosts.file=hosts org.apache.rocketmq.{line}"
        );
        arguments.extend(line.split(' ').map(str::to_owned));
        let arguments = arguments.into_iter().map(Into::into).collect();
        let log = self.home.path().join(format!("{name}.log"));
        let mut process = Process::new(name.into(), Path::new("java").into(), arguments, log);
        process.set_prefix(vec![
            "env".into(),
            format!("--chdir={home}"),
            format!("ROCKETMQ_HOME={home}"),
        ]);
        process.start();
        process
    }

    /// Runs a command of Apache's mqadmin against the broker, and waits for its success.
    pub async fn mqadmin(&self, command: &str) {
        let _turn = self.admin.lock().await;
        let line =
            format!("tools.command.MQAdminStartup {command} -n {NAME_SERVER} -b {BROKER_ADDRESS}");
        let mqadmin = self.java(&command.replace(' ', "_"), &line);
        // It takes seconds to exit after its work.
        eventually(command, TIMEOUT, async || {
            if mqadmin.log().contains("success") { Ok(()) } else { Err(mqadmin.tail()) }
        })
        .await;
    }

    /// Creates a consumer group: the proxy refuses consumers of an unknown one.
    pub async fn group(&self, name: &str) {
        self.mqadmin(&format!("updateSubGroup -g {name}")).await;
    }

    /// Creates a topic with Apache's mqadmin, and waits for its route.
    ///
    /// # Panics
    /// When that fails.
    pub async fn topic(&self, name: &str, queues: u32, accepts: MessageType) {
        let kind = accepts.as_str_name();
        self.mqadmin(&format!(
            "updateTopic -t {name} -r {queues} -w {queues} -a +message.type={kind}"
        ))
        .await;
        let rpc = Rpc::new(PROXY.parse().expect("an address"));
        eventually("the topic has a route", TIMEOUT, async || {
            rpc.query_route(name).await.map_err(|e| e.to_string())
        })
        .await;
    }
}
