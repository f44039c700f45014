//! Official clients sign with their ordinary credentials, in a time zone far from UTC.

use std::time::Duration;

use tests::Cluster;
use tests::library::{Keys, Library, Options, Outgoing, Refusal, Subscription};
use tests::official::Language;
use tests::security::{Secured, secret_key};

const INVISIBLE: Duration = Duration::from_secs(30);

fn keys(user: &str) -> Option<Keys> {
    Some(Keys { access_key: Some(user.to_owned()), secret_key: Some(secret_key(user)) })
}

pub(crate) async fn sign_and_are_refused(languages: &[Language]) {
    let secured = Secured::start(Cluster::of(1), &[]).await;
    let cluster = &secured.cluster;
    let nameserver = secured.cluster.nameservers[0].address.to_string();
    for language in languages {
        let name = language.name();
        secured.admin(&format!("updateTopic -t {name} -w 1")).await;
        secured.user(name, &[&format!("Topic:{name}"), &format!("Group:{name}")]).await;
        let zone = [("TZ", "Asia/Kolkata")];
        let library =
            Library::open_with(*language, &nameserver, cluster.scratch.path(), &zone).await;
        let options = Options { keys: keys(name), ..Options::default() };
        let producer = library.producer_with(&[name], options).await.expect("it starts");
        producer.send(&Outgoing::to(name, "signed")).await.expect("it may send");
        let subscription = Subscription { keys: keys(name), ..Subscription::of(name, name) };
        let consumer = library.simple(&subscription).await.expect("it starts");
        let received = consumer.receive(1, INVISIBLE).await.expect("it may receive");
        assert_eq!(received[0].text(), "signed");
        consumer.ack(&received[0]).await.expect("it may acknowledge");

        secured.admin(&format!("deleteAcl -s User:{name}")).await;
        let refused = producer.send(&Outgoing::to(name, "revoked")).await;
        assert!(refused.as_ref().is_err_and(|it| *it != Refusal::Hangs), "{name}: {refused:?}");
        let stored = secured.admin(&format!("printMsg -t {name}")).await;
        assert!(stored.contains("signed") && !stored.contains("revoked"), "{stored}");
    }
    secured.cluster.finish().await;
}
