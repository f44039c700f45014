use super::*;

fn limits() -> Limits {
    Limits {
        entry_bytes: 10,
        command_bytes: 50,
        entries_in_flight: 2,
        unacked_bytes: 60,
        unacked_commands: 8,
        apply_lag_bytes: 20,
    }
}

fn command(len: usize) -> Vec<Bytes> {
    vec![Bytes::from(vec![b'x'; len])]
}

/// A batcher that holds commands of the given lengths, acknowledged by their number.
fn holding(lens: &[usize]) -> Batcher<usize> {
    let mut batcher = Batcher::new(limits());
    for (number, len) in lens.iter().enumerate() {
        batcher.offer(command(*len), 0, number).unwrap();
    }
    batcher
}

fn acks(load: &CommandBatch<usize>) -> Vec<usize> {
    load.commands.iter().map(|queued| queued.ack).collect()
}

#[test]
fn commands_share_an_entry_up_to_its_size() {
    let mut batcher = holding(&[4, 6, 5]);
    assert_eq!(acks(&batcher.next().unwrap()), [0, 1]);
    assert_eq!(acks(&batcher.next().unwrap()), [2]);
}

#[test]
fn a_command_larger_than_an_entry_gets_one_of_its_own() {
    let mut batcher = holding(&[1, 40, 1]);
    assert_eq!(acks(&batcher.next().unwrap()), [0]);
    assert_eq!(acks(&batcher.next().unwrap()), [1]);
}

#[test]
fn what_arrives_while_entries_are_in_flight_makes_up_the_next() {
    let mut batcher = holding(&[1]);
    let first = batcher.next().unwrap();
    batcher.offer(command(1), 0, 2).unwrap();
    batcher.offer(command(1), 0, 3).unwrap();
    assert!(batcher.next().is_none(), "an entry is in flight");
    batcher.committed(first.size, Duration::ZERO);
    assert_eq!(acks(&batcher.next().unwrap()), [2, 3]);
}

#[test]
fn only_a_large_entry_follows_one_in_flight() {
    let mut batcher = Batcher::new(Limits { entries_in_flight: 3, ..limits() });
    let mut leaves_after = |len| {
        batcher.offer(command(len), 0, 0).unwrap();
        batcher.next().is_some()
    };
    assert_eq!([1, 1, 4, 5, 9].map(&mut leaves_after), [true, false, true, true, false]);
}

fn offer_round(batcher: &mut Batcher<usize>, sends: usize) {
    batcher.offer(command(1), sends, 0).unwrap();
    batcher.end_round();
}

/// A batcher that has just committed an entry with rounds of these sizes, with others behind it.
fn after_commit(rounds: &[usize], waiting: &[usize]) -> Batcher<usize> {
    let mut batcher = Batcher::new(Limits::default());
    for sends in rounds {
        offer_round(&mut batcher, *sends);
    }
    let entry = batcher.next().unwrap();
    for sends in waiting {
        offer_round(&mut batcher, *sends);
    }
    batcher.committed(entry.size, Duration::from_millis(1));
    batcher
}

#[tokio::test(start_paused = true)]
async fn an_entry_waits_for_as_many_rounds_as_the_last_one_had() {
    let mut batcher = after_commit(&[5, 5], &[6]);
    let mut is_ready_after = |sends| {
        offer_round(&mut batcher, sends);
        batcher.is_ready()
    };
    assert_eq!([5, 5].map(&mut is_ready_after), [false, true]);
    assert_eq!(batcher.next().unwrap().size.sends, 16);

    let mut batcher = after_commit(&[16], &[]);
    offer_round(&mut batcher, 1);
    assert!(batcher.is_ready(), "the only access point has nothing more");
}

#[tokio::test(start_paused = true)]
async fn a_linger_is_bounded_and_delays_only_sends() {
    let now = Instant::now();
    let mut batcher = after_commit(&[8, 8], &[1]);
    assert_eq!([(); 2].map(|()| batcher.needs_submitter()), [true, false]);
    assert_eq!(batcher.delayed_until(now), Some(now + Duration::from_millis(3)));
    batcher.end_delay();
    assert!(batcher.is_ready());

    assert!(after_commit(&[2, 2], &[1]).is_ready(), "few producers");
    assert!(after_commit(&[8, 8], &[64]).is_ready(), "enough sends");
    assert!(after_commit(&[8, 8], &[1, 0]).is_ready(), "another command waits");
    let mut batcher = after_commit(&[8, 8], &[1]);
    batcher.offer(command(1), 0, 0).unwrap();
    assert!(batcher.is_ready(), "another command arrives");

    let mut batcher = after_commit(&[8, 8], &[]);
    tokio::time::advance(Duration::from_millis(3)).await;
    offer_round(&mut batcher, 1);
    assert!(batcher.is_ready(), "a round arrives late");
}

fn offer_singles(batcher: &mut Batcher<usize>, count: usize) {
    for _ in 0..count {
        batcher.offer_single(command(1), 0).unwrap();
    }
}

/// Commits the queued commands while `arriving` single sends come.
fn commit_beside(batcher: &mut Batcher<usize>, arriving: usize) {
    batcher.end_delay();
    let entry = batcher.next().unwrap();
    offer_singles(batcher, arriving);
    batcher.committed(entry.size, Duration::from_millis(1));
    batcher.applied(entry.size);
}

#[tokio::test(start_paused = true)]
async fn an_entry_waits_for_blocking_single_senders_but_not_for_a_lone_one() {
    for (senders, awaited) in [(1, 1), (5, 1), (16, 14)] {
        let mut batcher = Batcher::new(Limits::default());
        offer_singles(&mut batcher, senders);

        for _ in 0..100 {
            commit_beside(&mut batcher, 0);
            offer_singles(&mut batcher, awaited - 1);
            assert!(!batcher.is_ready(), "{senders} senders");
            offer_singles(&mut batcher, 1);
            assert!(batcher.is_ready(), "{senders} senders");
            offer_singles(&mut batcher, senders - awaited);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn single_sends_that_keep_their_own_pace_seldom_wait() {
    let mut batcher = Batcher::new(Limits::default());
    offer_singles(&mut batcher, 8);

    let mut lingers = 0;
    for _ in 0..1000 {
        commit_beside(&mut batcher, 8);
        lingers += usize::from(!batcher.is_ready());
    }
    assert!((1..100).contains(&lingers), "{lingers}");
}

fn offer_small(batcher: &mut Batcher<usize>, count: usize) {
    for _ in 0..count {
        batcher.offer_small(command(1), 0).unwrap();
    }
}

/// Commits the queued commands while `arriving` small ones come, and returns their number.
fn commit_small(batcher: &mut Batcher<usize>, arriving: usize) -> usize {
    let entry = batcher.next().expect("the entry is due");
    offer_small(batcher, arriving);
    batcher.committed(entry.size, Duration::from_millis(1));
    batcher.applied(entry.size);
    entry.commands.len()
}

#[tokio::test(start_paused = true)]
async fn blocking_clients_of_small_commands_come_to_share_each_entry() {
    for clients in [1, 2, 8] {
        let mut batcher = Batcher::new(Limits::default());
        offer_small(&mut batcher, 1);
        commit_small(&mut batcher, clients - 1);

        let mut returning = 1;
        for _ in 0..10 {
            assert!(clients == 1 || !batcher.is_ready(), "{clients} clients");
            offer_small(&mut batcher, returning);
            returning = commit_small(&mut batcher, 0);
            assert_eq!(returning, clients);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn no_other_command_waits_for_small_ones() {
    for sends in [0, 1] {
        let mut batcher = Batcher::new(Limits::default());
        offer_small(&mut batcher, 8);
        commit_small(&mut batcher, 1);
        assert!(!batcher.is_ready());

        offer_round(&mut batcher, sends);
        assert!(batcher.is_ready(), "{sends} sends");
    }
}

#[tokio::test(start_paused = true)]
async fn a_client_that_waits_for_a_burst_of_small_commands_is_seldom_delayed() {
    let mut batcher = Batcher::new(Limits::default());
    let mut timeouts = 0;
    for _ in 0..1000 {
        let mut unsent = 8;
        while unsent > 0 || !batcher.is_idle() {
            while unsent > 0 && !batcher.is_ready() {
                offer_small(&mut batcher, 1);
                unsent -= 1;
            }
            if !batcher.is_ready() {
                timeouts += 1;
                batcher.end_delay();
            }
            commit_small(&mut batcher, std::mem::take(&mut unsent));
        }
    }
    assert!((1..100).contains(&timeouts), "{timeouts}");
}

#[tokio::test(start_paused = true)]
async fn an_unawaited_command_neither_causes_nor_ends_a_linger() {
    let mut batcher = after_commit(&[16], &[]);
    batcher.offer_unawaited(command(1), 0).unwrap();
    assert!(!batcher.is_ready());
    offer_round(&mut batcher, 1);
    assert_eq!(commit_small(&mut batcher, 0), 2);

    for _ in 0..3 {
        batcher.offer_unawaited(command(1), 0).unwrap();
        batcher.offer_unawaited(command(1), 0).unwrap();
        assert_eq!(commit_small(&mut batcher, 0), 2);
    }
}

/// How many commands of `len` bytes leave as entries while none is committed.
fn in_flight(round_trip_us: u64, len: usize, spaced: bool) -> usize {
    let mut batcher = Batcher::new(Limits::default());
    batcher.set_pipeline(Pipeline::for_round_trip(Duration::from_micros(round_trip_us)));
    let leaves = |_: &usize| {
        if spaced {
            batcher.end_delay();
        }
        batcher.offer(command(len), 0, 0).unwrap();
        batcher.next().is_some()
    };
    (0..100).take_while(leaves).count()
}

#[test]
fn the_pipeline_grows_with_the_round_trip() {
    let round_trips = [300, 2_300, 100_000];
    assert_eq!(round_trips.map(|us| in_flight(us, 1, true)), [1, 3, 17]);
    assert_eq!(round_trips.map(|us| in_flight(us, 1, false)), [1, 1, 1]);
    assert_eq!(round_trips.map(|us| in_flight(us, 512 << 10, false)), [4, 8, 24]);
}

#[test]
fn entries_wait_while_too_much_is_committed_and_not_applied() {
    let mut batcher = holding(&[20, 1]);
    let large = batcher.next().unwrap();
    batcher.committed(large.size, Duration::ZERO);
    assert!(batcher.next().is_none());
    batcher.applied(large.size);
    assert_eq!(acks(&batcher.next().unwrap()), [1]);
}

#[test]
fn too_many_bytes_or_commands_are_overload_until_some_are_answered() {
    let mut batcher = holding(&[30, 30]);
    assert_eq!(batcher.offer(command(1), 0, 2), Err(Declined::Overloaded));
    let load = batcher.next().unwrap();
    batcher.abandoned(load.size);
    assert!(batcher.offer(command(1), 0, 2).is_ok());

    let mut batcher = holding(&[0; 8]);
    assert_eq!(batcher.offer(command(0), 0, 9), Err(Declined::Overloaded));
}

#[test]
fn a_command_beyond_the_byte_bound_is_accepted_when_it_is_alone() {
    let mut batcher = Batcher::new(Limits { unacked_bytes: 10, ..limits() });
    assert!(batcher.offer(command(40), 0, 0).is_ok());
    assert_eq!(batcher.offer(command(1), 0, 1), Err(Declined::Overloaded));
}

#[test]
fn a_command_that_can_never_fit_is_rejected() {
    let mut batcher = holding(&[]);
    assert_eq!(batcher.offer(command(51), 0, 0), Err(Declined::TooLarge { bytes: 51 }));
}

#[test]
fn a_command_can_be_withdrawn_until_it_left() {
    let mut batcher = holding(&[5, 5, 5]);
    let first = batcher.next().unwrap();
    assert!(batcher.withdraw(first.commands[0].ticket).is_none());
    let third = Ticket(2);
    assert_eq!(batcher.withdraw(third).unwrap().ack, 2);
    assert!(batcher.withdraw(third).is_none());
    batcher.abandoned(first.size);
    assert!(batcher.is_idle());
}

#[test]
fn draining_hands_back_what_has_not_left() {
    let mut batcher = holding(&[10, 1, 1]);
    let load = batcher.next().unwrap();
    let drained: Vec<usize> = batcher.drain().iter().map(|queued| queued.ack).collect();
    assert_eq!(drained, [1, 2]);
    assert!(!batcher.is_idle());
    batcher.committed(load.size, Duration::ZERO);
    batcher.applied(load.size);
    assert!(batcher.is_idle());
}

#[test]
fn a_closed_batcher_finishes_what_it_accepted() {
    let mut batcher = holding(&[1]);
    batcher.close();
    assert_eq!(batcher.offer(command(1), 0, 1), Err(Declined::Closed));
    assert_eq!(acks(&batcher.next().unwrap()), [0]);
}
