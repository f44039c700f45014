//! A RocketMQ cluster with two NameServers.

use std::time::Duration;

use futures::future::join_all;
use proto::remoting::{Frame, client::Connection, json, routes::ClusterInfo};
use serde_json::{Value, json};
use tests::{
    eventually,
    process::Process,
    rocketmq::RocketMq,
    security::{credentials, secret_key},
};

pub(crate) const NAME_SERVERS: [&str; 2] = ["127.0.0.1:19876", "127.0.0.1:19877"];
pub(crate) const TIMEOUT: Duration = Duration::from_secs(180);
const READY: &str = "boot success";

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Layout {
    Single,
    /// `old-a` and `old-b`, which store traces.
    TwoMasters,
    /// `old-a` with a slave, and `old-b`; with ACLs.
    MasterSlave,
    DLedger,
    Controller,
}

pub(crate) struct Apache {
    pub(crate) brokers: Vec<Process>,
    name_servers: Vec<Process>,
    _controller: Option<Process>,
    names: &'static [&'static str],
    pub(crate) home: RocketMq,
}

/// Signed by RocketMQ's admin.
pub(crate) async fn call(address: &str, request: Frame) -> Result<Frame, String> {
    let mut connection = Connection::open(address).await.map_err(|error| error.to_string())?;
    connection
        .call(credentials("operator").sign_frame(request))
        .await
        .map_err(|error| error.to_string())
}

pub(crate) async fn master(broker: &str) -> Result<String, String> {
    let info: ClusterInfo =
        json::parse(&call(NAME_SERVERS[0], ClusterInfo::request()).await?.body).unwrap();
    info.address(broker, 0).map(str::to_owned).ok_or(format!("{info:?}"))
}

/// Waits until both NameServers have these brokers and permissions, as in `old-a=6 broker-a=4`.
pub(crate) async fn await_route(topic: &str, expected: &str) {
    let mut expected: Vec<_> = expected.split(' ').collect();
    expected.sort_unstable();
    for address in NAME_SERVERS {
        eventually(topic, TIMEOUT, async || {
            let route: Value =
                json::parse(&call(address, Frame::new(105).with("topic", topic)).await?.body)
                    .unwrap();
            let share =
                |it: &Value| format!("{}={}", it["brokerName"].as_str().unwrap(), it["perm"]);
            let mut found: Vec<_> =
                route["queueDatas"].as_array().unwrap().iter().map(share).collect();
            found.sort();
            if found == expected { Ok(()) } else { Err(format!("{found:?}, not {expected:?}")) }
        })
        .await;
    }
}

impl Apache {
    pub(crate) async fn start(class_path: String, layout: Layout) -> Self {
        let is_version_4 = class_path.contains("rocketmq-broker-4.");
        let home = RocketMq::lay_out(class_path);
        let name_servers = join_all(NAME_SERVERS.map(async |address| {
            let port = address.rsplit(':').next().unwrap();
            home.write(port, &format!("listenPort={port}"));
            home.server(port, &format!("namesrv.NamesrvStartup -c {port}"), READY).await
        }))
        .await;
        let mut controller = None;
        let confs = match layout {
            Layout::Single => vec![String::new()],
            Layout::TwoMasters => {
                ["", "brokerName=old-b"].map(|own| format!("traceTopicEnable=true\n{own}")).into()
            }
            Layout::MasterSlave => {
                let acl = access_control(&home, is_version_4);
                ["", "brokerId=1\nbrokerRole=SLAVE", "brokerName=old-b"]
                    .map(|own| format!("{acl}\n{own}"))
                    .into()
            }
            Layout::DLedger => Vec::from_iter((0..3).map(|node| {
                format!(
                    "enableDLegerCommitLog=true\ndLegerGroup=old-a\ndLegerSelfId=n{node}\n\
                     dLegerPeers=n0-127.0.0.1:19900;n1-127.0.0.1:19901;n2-127.0.0.1:19902"
                )
            })),
            Layout::Controller => {
                home.write("controller", "controllerDLegerGroup=c\ncontrollerDLegerPeers=n0-127.0.0.1:19878\ncontrollerDLegerSelfId=n0");
                controller = Some(
                    home.server("controller", "controller.ControllerStartup -c controller", READY)
                        .await,
                );
                vec!["enableControllerMode=true\ncontrollerAddr=127.0.0.1:19878\nbrokerId=-1\nbrokerRole=SLAVE".to_owned(); 2]
            }
        };
        let brokers = join_all(confs.iter().enumerate().map(async |(nth, own)| {
            let name = format!("broker-{nth}");
            let store = home.write(&name, "").with_extension("store");
            let conf = format!(
                "brokerName=old-a\nbrokerIP1=127.0.0.1\nbrokerIP2=127.0.0.1\nlistenPort=19{nth}11\n\
                 namesrvAddr={}\nstorePathRootDir={}\ntransactionCheckInterval=10000\n\
                 waitTimeMillsInSendQueue=5000\nosPageCacheBusyTimeOutMills=5000\n\
                 mappedFileSizeCommitLog=67108864\n{own}",
                NAME_SERVERS.join(";"),
                store.display()
            );
            home.write(&name, &conf);
            home.server(&name, &format!("broker.BrokerStartup -c {name}"), READY).await
        }))
        .await;
        let names: &[_] = if matches!(layout, Layout::MasterSlave | Layout::TwoMasters) {
            &["old-a", "old-b"]
        } else {
            &["old-a"]
        };
        let apache = Self { brokers, name_servers, _controller: controller, names, home };
        if layout == Layout::MasterSlave && !is_version_4 {
            let user = json!({ "username": "application", "password": secret_key("application"), "userType": "Normal" });
            let entry =
                |resource| json!({ "resource": resource, "actions": ["All"], "decision": "Allow" });
            let acl = json!({ "subject": "User:application", "policies": [{ "entries": [entry("Topic:*"), entry("Group:*")] }] });
            apache
                .on_masters(
                    Frame::new(3001).with("username", "application").with_body(user.to_string()),
                )
                .await;
            apache
                .on_masters(
                    Frame::new(3006).with("subject", "User:application").with_body(acl.to_string()),
                )
                .await;
        }
        apache
    }

    pub(crate) async fn on_masters(&self, request: Frame) {
        for name in self.names {
            eventually(name, TIMEOUT, async || call(&master(name).await?, request.clone()).await)
                .await;
        }
    }

    pub(crate) async fn topic(&self, name: &str, attributes: &str) {
        let fields = "defaultTopic=TBW102 readQueueNums=2 writeQueueNums=2 perm=6 topicFilterType=SINGLE_TAG order=false";
        self.on_masters(request(17, fields).with("topic", name).with("attributes", attributes))
            .await;
        await_route(
            name,
            &Vec::from_iter(self.names.iter().map(|name| format!("{name}=6"))).join(" "),
        )
        .await;
    }

    /// Kills and starts each NameServer, and waits until its brokers are back.
    pub(crate) async fn restart_name_servers(&mut self) {
        for (server, address) in self.name_servers.iter_mut().zip(NAME_SERVERS) {
            server.kill();
            server.start();
            eventually(address, TIMEOUT, async || call(address, request(105, "topic=old-a")).await)
                .await;
        }
    }
}

/// `fields` are `NAME=VALUE`, separated by spaces.
pub(crate) fn request(code: i32, fields: &str) -> Frame {
    let fields = fields.split(' ').map(|field| field.split_once('=').unwrap());
    fields.fold(Frame::new(code), |frame, (name, value)| frame.with(name, value))
}

fn access_control(home: &RocketMq, is_version_4: bool) -> String {
    let operator = secret_key("operator");
    let application = secret_key("application");
    if is_version_4 {
        let accounts = format!(
            "accounts:\n- accessKey: operator\n  secretKey: {operator}\n  admin: true\n\
             - accessKey: application\n  secretKey: {application}\n  defaultTopicPerm: PUB|SUB\n  defaultGroupPerm: PUB|SUB\n"
        );
        home.write("conf/plain_acl.yml", &accounts);
        return "aclEnable=true".to_owned();
    }
    format!(
        "authenticationEnabled=true\nauthorizationEnabled=true\n\
         authenticationMetadataProvider=org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider\n\
         authorizationMetadataProvider=org.apache.rocketmq.auth.authorization.provider.LocalAuthorizationMetadataProvider\n\
         initAuthenticationUser={}\ninnerClientAuthenticationCredentials={}",
        json!({ "username": "operator", "password": operator }),
        json!({ "accessKey": "operator", "secretKey": operator })
    )
}
