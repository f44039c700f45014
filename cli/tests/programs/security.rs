//! Users, policies, credentials and certificates. TLS is tested against a real broker, with the
//! deployment files.

use std::{
    fs,
    net::SocketAddr,
    os::unix::fs::PermissionsExt as _,
    path::Path,
    process::{Command, Output},
    sync::{Arc, Mutex, MutexGuard},
};

use proto::{
    admin::{self, admin_server::AdminServer},
    scope::Scope,
    users::{
        Account, ChangeUserRequest, ChangeUserResponse, ListUsersRequest, ListUsersResponse,
        Policies, Policy, Record, Resources, Secret, UserUpdate,
        change_user_request::Change,
        users_server::{Users, UsersServer},
    },
};
use serde_json::{Value, json};
use tokio::{net::TcpListener, runtime::Runtime};
use tokio_stream::wrappers::TcpListenerStream;
use tonic::{Request, Response, Status, service::InterceptorLayer, transport::Server};

use crate::mocks::admin::{FakeAdmin, stderr, stdout};

const PLAIN_ACL: &str = include_str!("../plain_acl.yml");

#[derive(Default)]
struct State {
    users: Vec<Record>,
    changes: Vec<(String, Change)>,
    /// The cluster of each change.
    scopes: Vec<Option<String>>,
    /// The access key of each request; empty if it was unsigned.
    callers: Vec<String>,
}

#[derive(Clone, Default)]
struct FakeUsers(Arc<Mutex<State>>);

#[tonic::async_trait]
impl Users for FakeUsers {
    async fn change_user(
        &self,
        request: Request<ChangeUserRequest>,
    ) -> Result<Response<ChangeUserResponse>, Status> {
        let mut state = self.0.lock().unwrap();
        state.scopes.push(Scope::read(request.metadata()).cluster);
        let ChangeUserRequest { name, change, .. } = request.into_inner();
        let error = (name == "unlucky").then(|| admin::Error {
            fate: admin::error::Fate::NotDone.into(),
            message: "no leader".into(),
            ..Default::default()
        });
        let unchanged = name == "absent";
        state.changes.push((name, change.unwrap()));
        Ok(Response::new(ChangeUserResponse { error, unchanged }))
    }

    async fn list_users(
        &self,
        request: Request<ListUsersRequest>,
    ) -> Result<Response<ListUsersResponse>, Status> {
        let name = request.into_inner().name;
        let mut users = self.0.lock().unwrap().users.clone();
        users.retain(|user| name.is_empty() || user.name == name);
        Ok(Response::new(ListUsersResponse { error: None, users }))
    }
}

/// A server, and a working directory for the tools.
struct Fixture {
    users: FakeUsers,
    address: SocketAddr,
    dir: tempfile::TempDir,
    _runtime: Runtime,
}

impl Fixture {
    fn start() -> Self {
        let mut runtime = tokio::runtime::Builder::new_multi_thread();
        let runtime = runtime.worker_threads(1).enable_all().build().unwrap();
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let users = FakeUsers::default();
        let address = listener.local_addr().unwrap();
        let state = Arc::clone(&users.0);
        let record = move |request: Request<()>| {
            let header = request.metadata().get(proto::header::AUTHORIZATION);
            let header = header.map_or("", |value| value.to_str().unwrap());
            let caller = header.split(['=', ',']).nth(1).unwrap_or_default().to_owned();
            let refused = caller == "stranger";
            state.lock().unwrap().callers.push(caller);
            if refused { Err(Status::unauthenticated("unknown user")) } else { Ok(request) }
        };
        let server = Server::builder()
            .layer(InterceptorLayer::new(record))
            .add_service(AdminServer::new(FakeAdmin::default()))
            .add_service(UsersServer::new(users.clone()));
        runtime.spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
        Self { users, address, dir: tempfile::tempdir().unwrap(), _runtime: runtime }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.users.0.lock().unwrap()
    }

    fn write(&self, name: &str, text: &str) {
        let path = self.dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }

    /// A command line, which may begin with variables. No output shows a secret key.
    fn run(&self, line: &str) -> Output {
        let mut words = line.split_whitespace().peekable();
        let variables: Vec<_> =
            std::iter::from_fn(|| words.next_if(|word| word.contains('='))).collect();
        let program = match words.next_if_eq(&"mqbench") {
            Some(_) => env!("CARGO_BIN_EXE_mqbench"),
            None => env!("CARGO_BIN_EXE_mqadmin"),
        };
        let address = self.address.to_string();
        let output = Command::new(program)
            .args(words)
            .current_dir(&self.dir)
            .env_clear()
            .envs([("NAMESRV_ADDR", &address), ("RAFTMQ_ENDPOINT", &address)])
            .envs(variables.iter().filter_map(|variable| variable.split_once('=')))
            .output()
            .unwrap();
        let said = stdout(&output) + &stderr(&output);
        assert!(!said.contains("hush") && !said.contains("12345678"), "{line}: {said}");
        output
    }

    fn json(&self, line: &str) -> Value {
        let output = self.run(&format!("{line} --json"));
        assert!(output.status.success(), "{line}: {}", stderr(&output));
        serde_json::from_slice(&output.stdout).unwrap()
    }

    fn fails(&self, line: &str, code: i32, text: &str) {
        let output = self.run(line);
        assert_eq!(output.status.code(), Some(code), "{line}: {}", stderr(&output));
        assert!(stderr(&output).contains(text), "{line}: {}", stderr(&output));
    }
}

fn secret(key: &str) -> Option<Secret> {
    Some(Secret { key: key.into() })
}

fn policy(resource: &str, actions: &[&str], deny: bool) -> Policy {
    let actions = actions.iter().map(|action| (*action).to_owned()).collect();
    Policy { resource: resource.into(), actions, source_ips: Vec::new(), deny }
}

#[test]
fn rocketmqs_command_lines_change_users_and_policies() {
    let fixture = Fixture::start();
    fixture.write("password", "\u{feff}hush 2\r\n");
    let lines = [
        "createUser -c DefaultCluster -u app -p hush -t super",
        "updateUser -b broker-a -u app --passwordFile password -s disable",
        "createAcl -s User:app -r topic:a,Group:b* -a sub,Pub -i 10.0.0.0/8 -d Allow",
        "updateAcl -s app -r * -a All -d deny",
        "deleteAcl -s User:app -r topic:a",
        "deleteAcl -s User:app",
        "deleteUser -u app",
    ];
    let done = lines.map(|line| fixture.json(line)["done"].clone());
    assert_eq!(done, ["created", "updated", "updated", "updated", "deleted", "deleted", "deleted"]);
    let allow = |resource| Policy {
        source_ips: vec!["10.0.0.0/8".into()],
        ..policy(resource, &["Pub", "Sub"], false)
    };
    let expected = [
        Change::Create(Account { secret: secret("hush"), super_user: true, ..Account::default() }),
        Change::Update(UserUpdate {
            secret: secret("hush 2"),
            super_user: None,
            disabled: Some(true),
        }),
        Change::PutPolicies(Policies { policies: vec![allow("Topic:a"), allow("Group:b*")] }),
        Change::PutPolicies(Policies { policies: vec![policy("*", &["All"], true)] }),
        Change::DeletePolicies(Resources { resources: vec!["Topic:a".into()] }),
        Change::DeletePolicies(Resources::default()),
        Change::Delete(true),
    ];
    assert_eq!(fixture.state().changes, expected.map(|change| ("app".to_owned(), change)));
    let cluster = Some("DefaultCluster".to_owned());
    assert_eq!(fixture.state().scopes[..3], [cluster.clone(), cluster, None]);
    assert_eq!(fixture.json("deleteUser -u absent")["done"], "absent");
    fixture.fails("deleteUser -u unlucky", 3, "no leader");
}

#[test]
fn invalid_changes_are_not_sent() {
    let fixture = Fixture::start();
    fixture.write("two-lines", "hush\nhush\n");
    fixture.write("empty", "\n");
    fixture.fails("createUser -u app", 1, "--passwordFile");
    fixture.fails("createUser -u app --passwordFile two-lines", 1, "one line");
    fixture.fails("updateUser -u app --passwordFile empty", 1, "secret key");
    fixture.fails("createUser -u a/b -p hush", 2, "invalid user name");
    fixture.fails("createUser -u app -p hush -c other", 1, "no cluster");
    fixture.fails("updateUser -u app", 2, "--userStatus");
    fixture.fails("createAcl -s app -r orders -a Pub -d Allow", 2, "invalid resource");
    fixture.fails("createAcl -s app -r * -a Write -d Allow", 1, "invalid action");
    fixture.fails("createAcl -s app -r * -a Pub -d Allow -i 10.*", 1, "invalid address");
    // An empty shell variable must not mean all policies.
    fixture.fails("deleteAcl -s app --resources=", 2, "invalid resource");
    assert!(fixture.state().changes.is_empty());
}

#[test]
fn users_and_policies_are_listed_and_filtered() {
    let fixture = Fixture::start();
    let policies = vec![policy("Topic:a", &["Pub"], false), policy("Topic:*", &["All"], true)];
    let account = Some(Account { secret: secret("hush"), policies, ..Account::default() });
    let user = |name: &str| Record { name: name.into(), version: 1, account: account.clone() };
    fixture.state().users = vec![user("app"), user("billing")];
    let app = json!({ "name": "app", "type": "Normal", "status": "enable", "policies": 2 });
    assert_eq!(fixture.json("getUser -u app")["user"], app);
    assert_eq!(fixture.json("listUser -f pp")["users"], json!([app]));
    let count = |line| fixture.json(line)["policies"].as_array().unwrap().len();
    assert_eq!(["listAcl", "getAcl -s User:app", "listAcl -s bill -r :a"].map(count), [4, 2, 1]);
    fixture.fails("getUser -u nobody", 1, "does not exist");
    let output = fixture.run("createAcl -s app -r Topic:a -a Pub -d Allow");
    assert!(stderr(&output).contains("Deny All on Topic:* overrides"), "{}", stderr(&output));
}

#[test]
fn an_import_validates_first_and_replaces_the_callers_account_last() {
    let fixture = Fixture::start();
    fixture.write("good.yml", PLAIN_ACL);
    fixture.write("bad.yml", &format!("{PLAIN_ACL}      - audit\n"));
    fixture.fails("importAcl bad.yml", 1, "line 21");
    let preview = fixture.json("importAcl good.yml --dryRun");
    assert!(preview["not_imported"][0].as_str().unwrap().contains("10.10.103.*"), "{preview}");
    assert!(fixture.state().callers.is_empty());

    let done = fixture.json("RAFTMQ_ACCESS_KEY=admin RAFTMQ_SECRET_KEY=hush importAcl good.yml");
    assert_eq!(done["changed"], 2);
    let policies = vec![
        policy("Topic:*", &["Sub"], false),
        policy("Group:billing", &["Sub"], false),
        policy("Topic:invoices", &["Pub", "Sub"], false),
        policy("Topic:salaries", &["Sub"], true),
    ];
    let billing = Account { secret: secret("0012345678"), policies, ..Account::default() };
    let admin = Account { secret: secret("hush-admin"), super_user: true, ..Account::default() };
    let expected = [("billing", billing), ("admin", admin)];
    let expected = expected.map(|(name, account)| (name.to_owned(), Change::Replace(account)));
    assert_eq!(fixture.state().changes, expected);
    fixture.write("partly.yml", &PLAIN_ACL.replace("Key: billing", "Key: unlucky"));
    fixture.fails("importAcl partly.yml", 3, "1 of 2 accounts imported");
}

#[test]
fn credentials_come_from_the_file_then_the_variables_then_rocketmq_home() {
    let fixture = Fixture::start();
    fixture.write("home/conf/tools.yml", "accessKey: home\nsecretKey: 12345678\n");
    fixture.write("broken/conf/tools.yml", "secretKey: hush\n");
    fixture.write("file.yml", "accessKey: file\nsecretKey: hush\n");
    let variables = "ROCKETMQ_HOME=home RAFTMQ_ACCESS_KEY=variable RAFTMQ_SECRET_KEY=hush";
    for (line, caller) in [
        ("listUser", ""),
        ("ROCKETMQ_HOME=missing listUser", ""),
        ("ROCKETMQ_HOME=broken listUser", ""),
        ("ROCKETMQ_HOME=home listUser", "home"),
        (&format!("{variables} listUser"), "variable"),
        (&format!("{variables} RAFTMQ_CREDENTIALS_FILE=file.yml listUser"), "file"),
        ("--credentials-file file.yml topicList", "file"),
    ] {
        fixture.json(line);
        assert_eq!(fixture.state().callers.pop().unwrap(), caller, "{line}");
    }
    fixture.fails("RAFTMQ_SECRET_KEY=hush listUser", 1, "access key is missing");
    fixture.fails("listUser --credentials-file broken/conf/tools.yml", 1, "access key is missing");
    fixture.fails("listUser --credentials-file missing.yml", 1, "missing.yml");
}

/// Writes the profiles, and returns the variable that leads to them.
fn write_profiles(fixture: &Fixture, text: &str) -> String {
    fixture.write("config/raftmq/profiles.yaml", text);
    format!("XDG_CONFIG_HOME={}", fixture.dir.path().join("config").display())
}

#[test]
fn a_profile_has_credentials_unless_a_flag_or_a_variable_gives_them() {
    let fixture = Fixture::start();
    let config = write_profiles(
        &fixture,
        "profiles:\n  keys: {access_key: inline, secret_key: hush}\n  file: {credentials_file: a.yml}",
    );
    fixture.write("config/raftmq/a.yml", "accessKey: beside\nsecretKey: hush\n");
    fixture.write("home/conf/tools.yml", "accessKey: home\nsecretKey: hush\n");
    fixture.write("flag.yml", "accessKey: flag\nsecretKey: hush\n");

    for (line, caller) in [
        ("listUser", ""),
        ("listUser --profile keys", "inline"),
        ("--profile file listUser", "beside"),
        ("RAFTMQ_PROFILE=keys listUser", "inline"),
        ("RAFTMQ_PROFILE= listUser", ""),
        ("RAFTMQ_PROFILE=keys listUser --profile file", "beside"),
        ("ROCKETMQ_HOME=home listUser --profile keys", "inline"),
        ("listUser --profile keys --credentials-file flag.yml", "flag"),
        ("RAFTMQ_CREDENTIALS_FILE=flag.yml listUser --profile file", "flag"),
        ("RAFTMQ_ACCESS_KEY=variable RAFTMQ_SECRET_KEY=hush listUser --profile file", "variable"),
    ] {
        fixture.json(&format!("{config} {line}"));
        assert_eq!(fixture.state().callers.pop().unwrap(), caller, "{line}");
    }
}

#[test]
fn a_profile_has_addresses_that_only_a_flag_overrides() {
    let fixture = Fixture::start();
    let other = Fixture::start();
    let text = format!("profiles:\n  other:\n    namesrv_addr: ['{}']", other.address);
    fixture.write(".config/raftmq/profiles.yaml", &text);
    let home = format!("HOME={}", fixture.dir.path().display());

    // The fixture sets NAMESRV_ADDR.
    let refused = fixture.run(&format!("{home} topicList --profile other"));
    assert!(!refused.status.success() && stderr(&refused).contains("but profile other has"));
    assert!(fixture.state().callers.is_empty());

    fixture.json(&format!("{home} topicList --profile other -n {}", fixture.address));
    assert!(other.state().callers.is_empty());

    let mut command = Command::new(env!("CARGO_BIN_EXE_mqadmin"));
    command.args(["topicList", "--profile", "other"]).env_clear().env("HOME", fixture.dir.path());
    let output = command.output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    assert_eq!(other.state().callers.len(), 1);
}

#[test]
fn a_mistake_in_the_profiles_is_an_error_that_shows_no_secret() {
    let fixture = Fixture::start();

    for (profiles, error) in [
        ("profiles: {test: {}, dev: {}}", "profiles.yaml has: dev, test"),
        ("profile: {prod: {}}", "line 1: unknown key; expected profiles"),
        ("profiles:\n  prod: {}\n  dev: {secret_key:hush}", "line 3: unknown key"),
        ("profiles: {secret_key:hush}", "line 1: expected a profile"),
        ("profiles: {prod: {secret_key: hush}}", "the access key is missing"),
        ("profiles: {prod: {namesrv_addr: hush}}", "expected HOST:PORT"),
        ("profiles: {prod: {tls_unverified: hush}}", "expected true or false"),
        ("profiles:\n  prod:\n    tls_ca_file:\n", "line 3: no value"),
        ("profiles: {prod: {tls_ca_file: missing.pem}}", "raftmq/missing.pem"),
        ("profiles: {prod: {tls_key_file: a.key}}", "give both"),
    ] {
        let config = write_profiles(&fixture, profiles);
        fixture.fails(&format!("{config} topicList --profile prod"), 1, error);
    }
    assert!(fixture.state().callers.is_empty());

    // The file matters only to a command that names a profile.
    let config = write_profiles(&fixture, "[");
    fixture.json(&format!("{config} topicList"));
}

#[test]
fn both_tools_sign_and_report_a_refusal() {
    let fixture = Fixture::start();
    for line in [
        "topicList",
        "topicRoute -t orders",
        "sendMessage -t orders -p hello",
        "consumeMessage -t orders",
        "checkMsgSendRT -t orders",
        "changeLogLevel -l info",
        "backup -b broker-a --to backup --without-leader",
        "mqbench produce",
        "mqbench produce --streamed",
        "mqbench produce --create-topic 1",
        "mqbench hop",
    ] {
        let line = format!("RAFTMQ_ACCESS_KEY=stranger RAFTMQ_SECRET_KEY=hush {line}");
        fixture.fails(&line, 1, "unknown user");
    }
}

#[test]
fn init_security_writes_private_files_and_never_overwrites() {
    let fixture = Fixture::start();
    let mode = |path: &Path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    fixture.fails("initSecurity --dir s --hosts mq1:8081", 2, "without a port");
    let made = fixture.json("initSecurity --dir s --hosts mq1,10.0.0.1,::1");
    let issued = fixture.json("issueCertificate --dir s --name mq2 --hosts mq2");
    let files = [&made, &issued].map(|done| done["files"].as_array().unwrap().clone()).concat();
    assert_eq!((files.len(), mode(&fixture.dir.path().join("s"))), (11, 0o700));
    for file in files {
        assert_eq!(mode(&fixture.dir.path().join(file.as_str().unwrap())), 0o600, "{file}");
    }
    let secret = fixture.dir.path().join("s/cluster.secret");
    assert!(!made.to_string().contains(fs::read_to_string(&secret).unwrap().trim()));
    fs::remove_file(&secret).unwrap();
    fixture.fails("initSecurity --dir s --hosts mq1", 1, "admin.yml exists");
    assert!(!secret.exists());
    fixture.fails("issueCertificate --dir s --name ca --client", 1, "ca.pem exists");
    fixture.write("other/ca.key", &fs::read_to_string(secret.with_file_name("node.key")).unwrap());
    fixture.fails("issueCertificate --dir other --name app --client", 1, "not a CA key");
    assert!(fixture.state().callers.is_empty());

    fixture.json("listUser --credentials-file s/admin.yml");
    assert_eq!(fixture.state().callers, ["admin"]);
    let mutual = "listUser --tls-certificate-file s/client.pem";
    fixture.fails(mutual, 1, "give both");
    fixture.fails(&format!("{mutual} --tls-key-file s/client.key"), 1, "needs --tls-ca-file");
    fixture.fails(&format!("{mutual} --tls-key-file s/node.key --tls-unverified"), 1, "and key");
    fixture.fails("listUser --tls-ca-file s/node.key", 1, "no certificate");
    // The server has no TLS, and the client does not fall back to plaintext.
    fixture.fails("listUser --tls-ca-file s/ca.pem", 1, "TLS handshake");
}
