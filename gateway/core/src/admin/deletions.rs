//! Deletes a topic or a consumer group in every broker group.
//!
//! One that does not confirm the deletion keeps what it has, until the command is repeated.

use proto::{
    BrokerName,
    admin::{ChangeRequest, ChangeResponse, Error, change_request::Change},
};

use super::{AdminFanout, calls, merge::Responses};
use crate::Caller;

type Answers = [(BrokerName, Result<ChangeResponse, Error>)];

impl AdminFanout {
    pub(super) async fn delete(
        &self,
        caller: &Caller,
        deletion: Change,
    ) -> Result<ChangeResponse, Error> {
        let groups = self.groups(caller).await?;
        let request = ChangeRequest { change: Some(deletion) };
        let answers = self.call_each::<calls::Change>(caller, groups, request).await;
        let outcome = describe(&answers);

        let responses = Responses::of(answers, |response| response.error.take());
        if let Some(mut error) = responses.error_unless_known() {
            error.message = format!("{outcome}. {}", error.message);
            return Err(error);
        }

        let absent = !responses.succeeded.is_empty()
            && responses.succeeded.iter().all(|response| response.absent);
        Ok(ChangeResponse { error: None, absent })
    }
}

/// What each broker group has made of a deletion that failed.
fn describe(answers: &Answers) -> String {
    let mut deleted = Vec::new();
    let mut refused = Vec::new();
    let mut silent = Vec::new();
    for (group, answer) in answers {
        match answer {
            Ok(response) if response.error.is_some() => refused.push(group.as_str()),
            Ok(response) if response.absent => {}
            Ok(_) => deleted.push(group.as_str()),
            Err(_) => silent.push(group.as_str()),
        }
    }

    let mut parts = vec![match deleted.as_slice() {
        [] => "no broker group has confirmed the deletion".to_owned(),
        groups => format!("deleted on {}", groups.join(", ")),
    }];
    if !refused.is_empty() {
        parts.push(format!("refused by {}", refused.join(", ")));
    }
    if !silent.is_empty() {
        parts.push(format!("no answer from {}", silent.join(", ")));
    }
    parts.push("nothing more is deleted until you repeat the command".to_owned());
    parts.join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_says_what_each_broker_group_did() {
        let answer = |error, absent| Ok(ChangeResponse { error, absent });
        let answers = [
            ("a", answer(None, false)),
            ("b", answer(None, true)),
            ("c", answer(Some(Error::default()), false)),
            ("d", Err(Error::default())),
        ];
        let answers = answers.map(|(group, answer)| (group.parse().unwrap(), answer));

        assert!(describe(&answers).starts_with("deleted on a; refused by c; no answer from d;"));
        assert!(describe(&answers[1..]).starts_with("no broker group has confirmed"));
    }
}
