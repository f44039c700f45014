//! Reads `requests.txt`, and sends its requests to a cluster.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::ops::RangeInclusive;
use std::time::{Duration, Instant};

use proto::remoting::{Frame, Ticket};
use raftmq_client::Credentials;

use super::client::{Client, Dialect, Received};

const REPEAT_TIMEOUT: Duration = Duration::from_secs(20);
const REPEAT_INTERVAL: Duration = Duration::from_millis(200);
const NOT_SUPPORTED: i32 = 3;
const USER_REQUESTS: RangeInclusive<i32> = 3001..=3010;

#[derive(Debug, Clone, Copy)]
pub(super) struct Servers {
    pub(super) name_server: SocketAddr,
    pub(super) broker: SocketAddr,
}

#[derive(Debug)]
pub(super) struct Step {
    pub(super) name: &'static str,
    target: &'static str,
    pub(super) code: i32,
    repeats: bool,
    expected: i32,
    fields: &'static str,
    body: &'static str,
}

impl Step {
    fn parse(line: &'static str) -> Self {
        let mut parts = line.splitn(4, '|').map(str::trim);
        let name = parts.next().expect("a name");
        let words: Vec<_> = parts.next().expect("a request").split(' ').collect();
        let expected = words.iter().skip_while(|word| **word != "->").nth(1);
        Self {
            name,
            target: words[0],
            code: words[1].parse().expect("a request code"),
            repeats: words.contains(&"repeat"),
            expected: expected.map_or(0, |code| code.parse().expect("a response code")),
            fields: parts.next().unwrap_or_default(),
            body: parts.next().unwrap_or_default(),
        }
    }

    /// Whether the step went as the script says.
    pub(super) fn expects(&self, received: Option<&Received>) -> bool {
        received.is_some_and(|it| !it.frame.is_response() || it.frame.code == self.expected)
    }
}

pub(super) fn steps() -> Vec<Step> {
    let lines = include_str!("requests.txt").lines();
    lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(Step::parse).collect()
}

/// What each step received.
pub(super) async fn run(
    steps: &[Step],
    dialect: Dialect,
    servers: Servers,
    admin: Option<&Credentials>,
) -> Vec<Option<Received>> {
    let mut name_server = Client::connect(dialect, servers.name_server).await;
    let mut broker = Client::connect(dialect, servers.broker).await;
    let mut variables = Variables::default();
    for name in ["topic", "group", "client"] {
        variables.set(name, format!("{}-{name}", dialect.name));
    }
    let mut all = Vec::new();
    for step in steps {
        variables.set("now", proto::clock::wall_now().0.to_string());
        let signer = admin.filter(|_| USER_REQUESTS.contains(&step.code));
        let request =
            || signer.into_iter().fold(variables.request(step), |it, user| user.sign_frame(it));
        let received = match step.target {
            "await" => broker.request(step.code).await,
            "namesrv" => call(&mut name_server, step, request).await,
            _ => call(&mut broker, step, request).await,
        };
        if let Some(received) = &received {
            variables.update(&received.frame);
        }
        all.push(received);
    }
    all
}

async fn call(client: &mut Client, step: &Step, request: impl Fn() -> Frame) -> Option<Received> {
    let deadline = Instant::now() + REPEAT_TIMEOUT;
    loop {
        let response = client.call(request()).await;
        let is_final = step.expects(response.as_ref())
            || response.as_ref().is_none_or(|it| it.frame.code == NOT_SUPPORTED);
        if is_final || !step.repeats || Instant::now() >= deadline {
            return response;
        }
        tokio::time::sleep(REPEAT_INTERVAL).await;
    }
}

#[derive(Default)]
struct Variables(BTreeMap<&'static str, String>);

impl Variables {
    fn set(&mut self, name: &'static str, value: String) {
        self.0.insert(name, value);
    }

    fn expand(&self, text: &str) -> String {
        let replace =
            |text: String, (name, value): (_, &String)| text.replace(&format!("${name}"), value);
        self.0.iter().fold(text.to_owned(), replace)
    }

    fn request(&self, step: &Step) -> Frame {
        let mut request = Frame::new(step.code);
        for field in step.fields.split_whitespace() {
            let (name, value) = field.split_once('=').expect("NAME=VALUE");
            let value = match name {
                "i" | "properties" => value.replace(':', "\u{1}").replace(';', "\u{2}"),
                _ => value.to_owned(),
            };
            request = request.with(name, self.expand(&value));
        }
        match step.body {
            "$batch" => request.with_body(batch_of_one()),
            body => request.with_body(self.expand(body)),
        }
    }

    fn update(&mut self, response: &Frame) {
        // A transaction check names the half message where it is now.
        let half = ["commitLogOffset", "tranStateTableOffset"].map(|name| response.field(name));
        if let [Some(position), Some(offset)] = half {
            self.set("position", position.to_owned());
            self.set("offset", offset.to_owned());
        }
        if let (Some(id), Some(offset)) = (response.field("msgId"), response.field("queueOffset")) {
            self.set("id", id.to_owned());
            self.set("position", Ticket::bits_in(id).expect("an offset id").to_string());
            self.set("offset", offset.to_owned());
        }
        if let Some(handle) = response.field("recallHandle") {
            self.set("recallHandle", handle.to_owned());
        }
        let popped = ["popTime", "invisibleTime", "reviveQid"].map(|name| response.field(name));
        if let [Some(time), Some(invisible), Some(queue)] = popped {
            // As in Java, the checkpoint of a message wins over the fields of its response.
            let body = String::from_utf8_lossy(&response.body);
            let own = body.split_once("POP_CK\u{1}").and_then(|(_, it)| it.split('\u{2}').next());
            let built = || format!("0 {time} {invisible} {queue} 0 broker-a 0 0");
            self.set("receipt", own.map_or_else(built, str::to_owned));
        }
    }
}

/// Its size, a magic number, a checksum, a flag, a body of one byte, and no properties.
fn batch_of_one() -> Vec<u8> {
    let numbers = [23_u32, 0, 0, 0, 1].into_iter().flat_map(u32::to_be_bytes);
    numbers.chain(*b"x\0\0").collect()
}
