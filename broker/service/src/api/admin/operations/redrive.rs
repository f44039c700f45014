//! Returns all, the matching or the chosen dead letters of a consumer group.

use std::ops::Range;
use std::sync::Arc;

use gateway_core::run_blocking;
use proto::admin::message_count::Kind;
use proto::admin::{
    MessageCount, MessageCursor, OperationCursor, RedriveDeadLetters, ResendDeadLetters, Selection,
};
use proto::operation::add_count;
use proto::remoting::retry_topic;
use proto::{ConsumerGroup, Queue, QueueOffset, Topic};

use super::Run;
use super::pace::{Pace, STEP_MESSAGES};
use super::resend::browse;
use crate::machine::dead_letters::commands::DEAD_LETTER_QUEUE;
use crate::machine::{Rejection, dead_letter_topic};
use crate::operations::dead_letters::redrive::PendingLetter;
use crate::replica::Error;

impl Run<'_> {
    pub(super) async fn redrive(&mut self, redrive: RedriveDeadLetters) -> Result<(), Error> {
        let group: ConsumerGroup = redrive.group.parse()?;
        let only: Option<Topic> =
            (!redrive.topic.is_empty()).then(|| redrive.topic.parse()).transpose()?;
        let selection = redrive.selection.filter(|selection| *selection != Selection::default());
        let letters = dead_letter_topic(&group);
        self.broker.replica.catch_up(self.deadline).await?;

        // Without a fixed end, it would go on with the messages that fail again meanwhile.
        let held = self.broker.view().queue_range(&letters, DEAD_LETTER_QUEUE).unwrap_or_default();
        let mut rest =
            QueueOffset(self.cursor.offset())..self.cursor.end.map_or(held.end, QueueOffset);
        let end = Some(rest.end.0);
        self.outcome.start = Some(OperationCursor { end, ..Default::default() });

        let mut count = self.cursor.count;
        let most = if redrive.max == 0 { u64::MAX } else { redrive.max };
        let mut pace = Pace::new(if self.is_plan { 0 } else { redrive.rate });
        while !rest.is_empty() && count < most {
            if !pace.has_time() {
                let offset = Some(rest.start.0);
                self.outcome.next =
                    Some(OperationCursor { offset, end, count, ..Default::default() });
                break;
            }

            let step = pace.step().min(usize::try_from(most - count).unwrap_or(usize::MAX));
            let offsets = self.next_letters(&letters, selection.as_ref(), &mut rest, step).await?;
            let mut found = self.locate(&group, offsets).await?;
            found.retain(|letter| only.is_none() || letter.first_topic == only);

            let returned = self.return_letters(&group, redrive.all_groups, found).await?;
            count += returned;
            pace.after(returned).await;
        }
        Ok(())
    }

    pub(super) async fn resend_dead_letters(
        &mut self,
        resend: ResendDeadLetters,
    ) -> Result<(), Error> {
        if !(1..=STEP_MESSAGES).contains(&resend.letters.len()) {
            return Err(Error::BadSetting { field: "letters", why: "must have 1 to 512 items" });
        }
        let group: ConsumerGroup = resend.group.parse()?;
        let letters = dead_letter_topic(&group);
        self.broker.replica.catch_up(self.deadline).await?;

        let own =
            resend.letters.iter().filter(|place| place.broker_name == self.outcome.broker_name);
        let mut offsets: Vec<_> = own.map(|place| QueueOffset(place.offset)).collect();
        offsets.sort_unstable();
        offsets.dedup();
        offsets.retain(|offset| self.is_pending(&letters, *offset));

        let found = self.locate(&group, offsets).await?;
        self.return_letters(&group, false, found).await.map(drop)
    }

    /// Takes up to `most` pending dead letters that match from the start of `rest`.
    async fn next_letters(
        &self,
        letters: &Topic,
        selection: Option<&Selection>,
        rest: &mut Range<QueueOffset>,
        most: usize,
    ) -> Result<Vec<QueueOffset>, Error> {
        let view = self.broker.view();
        let mut offsets =
            view.read(|state| state.first_pending_dead_letters(letters, rest.start, most));
        let mut last = offsets.last().copied();

        if let Some((selection, first)) = selection.zip(offsets.first()) {
            let cursor = first.0.checked_sub(1).map(|offset| MessageCursor {
                broker_name: self.outcome.broker_name.clone(),
                offset,
                ..Default::default()
            });
            let request = browse(letters, selection, cursor, most)?;
            let page = self.broker.queries.browse(request, self.deadline).await?;

            last = page.next.map(|next| QueueOffset(next.offset));
            offsets = page.found.iter().map(|(_, entry, _)| entry.offset).collect();
            offsets.retain(|offset| self.is_pending(letters, *offset));
        }

        offsets.retain(|offset| rest.contains(offset));
        rest.start = last.map_or(rest.end, QueueOffset::next);
        Ok(offsets)
    }

    fn is_pending(&self, letters: &Topic, offset: QueueOffset) -> bool {
        self.broker.view().read(|state| state.is_pending_dead_letter(letters, offset))
    }

    async fn locate(
        &self,
        group: &ConsumerGroup,
        offsets: Vec<QueueOffset>,
    ) -> Result<Vec<PendingLetter>, Error> {
        let ops = Arc::clone(&self.broker.dead_letters);
        let group = group.clone();
        let locate = move |offset| ops.pending_letter(&group, offset);
        run_blocking(move || offsets.into_iter().map(locate).collect()).await
    }

    /// Returns the number of those that are delivered again. The others stay pending.
    async fn return_letters(
        &mut self,
        group: &ConsumerGroup,
        to_all: bool,
        mut letters: Vec<PendingLetter>,
    ) -> Result<u64, Error> {
        for stranded in letters.extract_if(.., |letter| letter.destination.is_none()) {
            let item = MessageCount {
                kind: Kind::Stranded.into(),
                topic: name(stranded.first_topic.as_ref()).to_owned(),
                group: group.to_string(),
                count: 1,
            };
            add_count(&mut self.outcome.staying, item);
        }

        // A command for each topic, so that the counts are those of the state machine.
        letters.sort_by(|a, b| {
            (&a.destination, &a.first_topic).cmp(&(&b.destination, &b.first_topic))
        });
        let is_alike = |a: &PendingLetter, b: &PendingLetter| {
            a.destination == b.destination && a.first_topic == b.first_topic
        };
        let view = self.broker.view();
        let mut total = 0;
        for alike in letters.chunk_by(is_alike) {
            let Some(target) = &alike[0].destination else { continue };

            // A classic consumer may send a message back to a broker group that has no record of
            // its consumer group. Its retry topic is its own anyway.
            let is_exclusive = !to_all && *target != retry_topic(group);
            if is_exclusive && view.consumer_group(group).is_none() {
                return Err(Rejection::GroupNotFound.into());
            }

            let queue = Queue { topic: dead_letter_topic(group), id: DEAD_LETTER_QUEUE };
            let places = alike.iter().map(|one| (queue.clone(), one.offset)).collect();
            let places = self.leave_unwanted(group, target, places).await;

            let offsets = Vec::from_iter(places.iter().map(|(_, offset)| *offset));
            let count = if self.is_plan || offsets.is_empty() {
                offsets.len() as u64
            } else {
                let ops = &self.broker.dead_letters;
                ops.return_letters(group, !is_exclusive, target, &offsets, self.deadline).await?
            };
            total += count;

            let topic = name(alike[0].first_topic.as_ref());
            self.outcome.add_effect(Kind::Resent, topic, group.as_str(), count);
            if to_all {
                let readers = view.read(|state| state.groups_reading(target));
                for other in readers.iter().filter(|reader| *reader != group) {
                    let wanted = self.wanted(other, target, places.clone()).await.len() as u64;
                    self.outcome.add_effect(Kind::Resent, topic, other.as_str(), count.min(wanted));
                }
            }
        }
        Ok(total)
    }
}

fn name(topic: Option<&Topic>) -> &str {
    topic.map_or("", Topic::as_str)
}
