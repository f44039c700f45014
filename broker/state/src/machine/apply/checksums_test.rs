//! A message keeps its checksum on each way into a queue.

use proto::{QueueId, QueueOffset, Topic, remoting};

use super::script::{Script, config, delayed, group, message, put_topic, topic};
use super::table::Command;
use crate::machine::base::level::{KEPT_CHECKSUMS, RaiseLevel};
use crate::machine::{MessageRef, Retry, SendBack, Verdict, dead_letter_topic};

fn send_back(delay_ms: Option<u64>) -> Command {
    Command::SendBack(SendBack {
        group: group(),
        topic: topic(),
        queue: QueueId(0),
        offset: QueueOffset(0),
        delay_ms,
        retry: Retry { reconsume_times: 1, origin_id: "o".parse().unwrap() },
        dedupe: None,
        key_hashes: Vec::new(),
    })
}

fn checksums(script: &Script, topic: &Topic) -> Vec<Option<u32>> {
    let entries = script.state.scan(topic, QueueId(0), QueueOffset(0), 9).unwrap();
    let wanted = Vec::from_iter(entries.iter().map(|entry| MessageRef::new(QueueId(0), entry)));
    let found = script.state.checksums(topic, &wanted).unwrap();
    found.into_iter().map(|checksum| checksum.map(u32::from)).collect()
}

#[test]
fn timers_transactions_retries_and_dead_letters_keep_checksums_from_their_feature_level() {
    for level in [KEPT_CHECKSUMS - 1, KEPT_CHECKSUMS] {
        let retries = remoting::retry_topic(&group());
        let mut script = Script::with_queues(1);
        script.execute(Command::RaiseLevel(RaiseLevel { level }));
        script.execute(put_topic(retries.as_str(), config(1, 1)));

        script.appends(0, &[message("plain")]);
        script.delays(&[delayed(500, message("delayed"))]);
        let transaction = script.appends_half(message("half"));
        script.execute_all(vec![send_back(Some(500)), send_back(None)]);

        let mut script = script.restarted();
        script.at(900).fires(9);
        script.ends(transaction, Verdict::Commit);

        let crc = |body: &str| Some(crc32fast::hash(body.as_bytes()));
        let kept = |body| crc(body).filter(|_| level == KEPT_CHECKSUMS);
        assert_eq!(checksums(&script, &topic()), [crc("plain"), kept("delayed"), kept("half")]);
        assert_eq!(checksums(&script, &retries), [kept("plain")]);
        assert_eq!(checksums(&script, &dead_letter_topic(&group())), [kept("plain")]);
    }
}
