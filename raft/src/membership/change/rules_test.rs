use super::super::lag::LAG_BYTES_MAX;
use super::*;
use crate::membership::Node;

const HEALTHY: MemberStatus =
    MemberStatus { is_stale: false, connected: true, lag: Some(Lag { entries: 3, bytes: 4_000 }) };
const DEAD: MemberStatus =
    MemberStatus { is_stale: false, connected: false, lag: Some(Lag { entries: 3, bytes: 4_000 }) };
const SLOW: MemberStatus = MemberStatus {
    is_stale: false,
    connected: true,
    lag: Some(Lag { entries: 3, bytes: LAG_BYTES_MAX + 1 }),
};

/// A group led by node 1, in which all others are healthy.
fn view(voters: &[u64], learners: &[u64]) -> GroupView {
    let node = |id: &u64| (*id, Node::new(format!("r{id}"), String::new()));
    let nodes: BTreeMap<u64, Node> = voters.iter().chain(learners).map(node).collect();
    let highest = *nodes.keys().max().unwrap();
    let statuses = nodes.keys().filter(|id| **id != 1).map(|id| (NodeId(*id), HEALTHY)).collect();
    let membership = Membership::new(vec![voters.iter().copied().collect()], nodes).unwrap();
    GroupView { leader: NodeId(1), membership, highest, statuses }
}

impl GroupView {
    fn with(mut self, node: u64, status: MemberStatus) -> GroupView {
        self.statuses.insert(NodeId(node), status);
        self
    }
}

fn add(node: u64, addr: &str) -> Change {
    Change::AddLearner { node: NodeId(node), raft_addr: addr.to_owned() }
}

fn promote(node: u64) -> Change {
    Change::Promote { node: NodeId(node) }
}

fn demote(node: u64) -> Change {
    Change::Demote { node: NodeId(node) }
}

fn remove(node: u64) -> Change {
    Change::Remove { node: NodeId(node) }
}

fn replace(old: u64, with: u64) -> Change {
    Change::Replace { old: NodeId(old), with: NodeId(with) }
}

fn voters(ids: &[u64]) -> Step {
    Step::SetVoters(ids.iter().copied().collect())
}

#[test]
fn a_learner_needs_an_id_and_an_address_that_nobody_has() {
    let view = view(&[1, 2, 4], &[]);
    assert_eq!(steps(&view, &add(5, "r5")), Ok(vec![Step::AddLearner(NodeId(5), "r5".into())]));
    let used = ChangeRefusal::IdUsed { node: NodeId(3), free: NodeId(5) };
    assert_eq!(steps(&view, &add(3, "r3")), Err(used));
    let taken = ChangeRefusal::AddressTaken { addr: "r2".into(), by: NodeId(2) };
    assert_eq!(steps(&view, &add(5, "r2")), Err(taken));
    let member = ChangeRefusal::IsMember { node: NodeId(2), at: "r2".into() };
    assert_eq!(steps(&view, &add(2, "r5")), Err(member));
    assert_eq!(steps(&view, &add(2, "r2")), Ok(vec![]), "it was added before");
}

#[test]
fn a_learner_may_take_the_address_of_a_member_that_is_down() {
    let view = view(&[1, 2, 3], &[]).with(2, DEAD);
    assert_eq!(steps(&view, &add(4, "r2")), Ok(vec![Step::AddLearner(NodeId(4), "r2".into())]));
    assert!(steps(&view, &add(4, "r1")).is_err());
}

#[test]
fn only_a_connected_learner_that_has_caught_up_is_promoted() {
    let three = view(&[1, 2, 3], &[4]);
    assert_eq!(steps(&three, &promote(4)), Ok(vec![voters(&[1, 2, 3, 4])]));
    let lags = steps(&three.clone().with(4, SLOW), &promote(4)).unwrap_err();
    assert!(matches!(lags, ChangeRefusal::Lags { .. }), "{lags}");
    let away = steps(&three.clone().with(4, DEAD), &promote(4)).unwrap_err();
    assert!(matches!(away, ChangeRefusal::NotConnected { .. }), "{away}");
    assert_eq!(steps(&three, &promote(2)), Ok(vec![]));
    let strange = steps(&three, &promote(9)).unwrap_err();
    assert!(matches!(strange, ChangeRefusal::NotMember { .. }), "{strange}");
}

#[test]
fn a_promotion_that_would_stop_the_group_is_refused() {
    // Four voters need three, and one is dead.
    let one_dead = view(&[1, 2, 3], &[4]).with(3, DEAD);
    assert!(steps(&one_dead, &promote(4)).is_ok(), "1, 2 and 4 are three");
    let two_dead = view(&[1, 2, 3, 5], &[6]).with(3, DEAD).with(5, DEAD);
    assert!(steps(&two_dead, &promote(6)).is_ok(), "1, 2 and 6 are three of five");
    let slow_too = two_dead.with(2, SLOW);
    let error = steps(&slow_too, &promote(6)).unwrap_err();
    assert!(matches!(error, ChangeRefusal::NoQuorum { fit: 2, needed: 3, .. }), "{error}");
}

#[test]
fn what_is_removed_must_leave_a_majority() {
    let fine = view(&[1, 2, 3], &[]);
    assert_eq!(steps(&fine, &remove(3)), Ok(vec![voters(&[1, 2]), Step::RemoveLearner(NodeId(3))]));
    assert_eq!(steps(&fine, &demote(3)), Ok(vec![voters(&[1, 2])]));
    let dead = fine.clone().with(3, DEAD);
    assert!(steps(&dead, &remove(3)).is_ok(), "the dead one itself may go");
    let error = steps(&dead, &remove(2)).unwrap_err();
    let expected = ChangeRefusal::NoQuorum { voters: 2, needed: 2, fit: 1, unfit: vec![NodeId(3)] };
    assert_eq!(error, expected);
}

#[test]
fn the_last_voter_stays_and_the_leader_hands_over_first() {
    let one = view(&[1], &[2]);
    assert_eq!(steps(&one, &remove(1)), Err(ChangeRefusal::LastVoter { node: NodeId(1) }));
    assert_eq!(steps(&one, &remove(2)), Ok(vec![Step::RemoveLearner(NodeId(2))]), "a learner");
    let three = view(&[1, 2, 3], &[4]);
    for change in [remove(1), demote(1), replace(1, 4)] {
        assert_eq!(steps(&three, &change), Ok(vec![Step::TransferLeadership]), "{change}");
    }
}

#[test]
fn a_replacement_swaps_the_votes_in_one_step() {
    let dead = view(&[1, 2, 3], &[4]).with(2, DEAD);
    let swap = vec![voters(&[1, 3, 4]), Step::RemoveLearner(NodeId(2))];
    assert_eq!(steps(&dead, &replace(2, 4)), Ok(swap));
    let lags = steps(&dead.clone().with(4, SLOW), &replace(2, 4)).unwrap_err();
    assert!(matches!(lags, ChangeRefusal::Lags { .. }), "{lags}");
    let itself = steps(&dead, &replace(2, 2)).unwrap_err();
    assert!(matches!(itself, ChangeRefusal::ReplacedByItself { .. }), "{itself}");
}

#[test]
fn a_replacement_that_stopped_half_way_goes_on_where_it_was() {
    let swapped = view(&[1, 3, 4], &[2]);
    assert_eq!(steps(&swapped, &replace(2, 4)), Ok(vec![Step::RemoveLearner(NodeId(2))]));
    let done = view(&[1, 3, 4], &[]);
    assert_eq!(steps(&done, &replace(2, 4)), Ok(vec![]));
    assert_eq!(steps(&done, &remove(2)), Ok(vec![]), "it is gone already");
    let never = steps(&done, &remove(9)).unwrap_err();
    assert!(matches!(never, ChangeRefusal::NotMember { .. }), "{never}");
}

#[test]
fn an_address_changes_only_to_a_free_one() {
    let three = view(&[1, 2, 3], &[]);
    let to = |node: u64, addr: &str| Change::UpdateAddress {
        node: NodeId(node),
        raft_addr: addr.to_owned(),
    };
    let step = Step::UpdateAddress(NodeId(2), "new".into());
    assert_eq!(steps(&three, &to(2, "new")), Ok(vec![step]));
    assert_eq!(steps(&three, &to(2, "r2")), Ok(vec![]));
    let taken = steps(&three, &to(2, "r3")).unwrap_err();
    assert!(matches!(taken, ChangeRefusal::AddressTaken { .. }), "{taken}");
    assert!(steps(&three, &to(7, "new")).is_err());
}

#[test]
fn tolerance_counts_the_voters_that_are_connected_and_caught_up() {
    let of = |others: &[MemberStatus]| {
        survives(&(2..).map(NodeId).zip(others.iter().copied().map(Some)).collect::<Vec<_>>())
    };
    assert!(of(&[]).contains("stops when it fails"));
    assert!(of(&[HEALTHY]).contains("stops when either"));
    assert_eq!(of(&[HEALTHY; 2]), "3 voters: the group tolerates one failure");
    assert!(of(&[HEALTHY; 3]).contains("tolerates one"));
    assert!(of(&[HEALTHY; 4]).contains("tolerates 2"));
    assert_eq!(
        of(&[HEALTHY, DEAD]),
        "3 voters, node 3 is not connected: the group stops at the next failure"
    );
    assert_eq!(
        of(&[SLOW, HEALTHY, HEALTHY, HEALTHY]),
        "5 voters, node 2 is behind: the group tolerates one failure"
    );
    assert!(of(&[SLOW, DEAD]).ends_with("no majority is connected and caught up"));
}
