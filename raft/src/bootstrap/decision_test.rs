use super::*;

const GROUP: GroupId = GroupId(7);
const OTHER: GroupId = GroupId(8);

fn peers() -> BTreeMap<NodeId, String> {
    (1..=3).map(|id| (NodeId(id), format!("host{id}:1"))).collect()
}

fn local(node: u64, data_state: DataState) -> LocalInfo {
    LocalInfo { node: NodeId(node), broker_name: "broker-a".into(), peers: peers(), data_state }
}

fn info(node: u64, data_state: DataState) -> PeerInfo {
    let formed = matches!(data_state, DataState::Formed(_));
    PeerInfo {
        node: NodeId(node),
        broker_name: "broker-a".into(),
        peers: peers(),
        data_state,
        members: if formed { peers().into_keys().collect() } else { BTreeSet::new() },
    }
}

fn reports(infos: impl IntoIterator<Item = PeerInfo>) -> BTreeMap<NodeId, PeerReport> {
    infos.into_iter().map(|info| (info.node, PeerReport::Info(info))).collect()
}

fn ids(ids: &[u64]) -> Vec<NodeId> {
    ids.iter().copied().map(NodeId).collect()
}

#[test]
fn a_node_waits_until_every_peer_was_heard() {
    let nobody = BTreeMap::new();
    assert_eq!(decide(&local(1, DataState::Empty), &nobody), Step::Wait(ids(&[2, 3])));
    let one = reports([info(3, DataState::Empty)]);
    assert_eq!(decide(&local(1, DataState::Empty), &one), Step::Wait(ids(&[2])));
}

#[test]
fn the_lowest_node_founds_the_group_once_all_hold_nothing() {
    let all = reports([info(2, DataState::Empty), info(3, DataState::Empty)]);
    assert_eq!(decide(&local(1, DataState::Empty), &all), Step::CreateGroup);
}

#[test]
fn the_others_wait_for_the_lowest() {
    let all = reports([info(1, DataState::Empty), info(3, DataState::Empty)]);
    assert_eq!(decide(&local(2, DataState::Empty), &all), Step::Wait(ids(&[1])));
    let founding = reports([info(1, DataState::Adopted(GROUP)), info(3, DataState::Empty)]);
    assert_eq!(decide(&local(2, DataState::Empty), &founding), Step::Wait(ids(&[1])));
}

#[test]
fn the_founder_invites_until_everybody_holds_the_identity() {
    let founder = local(1, DataState::Adopted(GROUP));
    let one = reports([info(2, DataState::Adopted(GROUP)), info(3, DataState::Empty)]);
    assert_eq!(decide(&founder, &one), Step::Invite(ids(&[3])));
    let both = reports([info(2, DataState::Adopted(GROUP)), info(3, DataState::Adopted(GROUP))]);
    assert_eq!(decide(&founder, &both), Step::Initialise);
}

#[test]
fn a_founder_that_restarts_does_not_go_on_before_it_heard_all() {
    let founder = local(1, DataState::Adopted(GROUP));
    let one = reports([info(2, DataState::Adopted(GROUP))]);
    assert_eq!(decide(&founder, &one), Step::Wait(ids(&[3])));
}

#[test]
fn a_founder_whose_group_went_on_without_it_takes_part() {
    let founder = local(1, DataState::Adopted(GROUP));
    let formed = reports([info(2, DataState::Formed(GROUP))]);
    assert_eq!(decide(&founder, &formed), Step::Run);
}

#[test]
fn a_group_of_one_needs_nobody() {
    let mut alone = local(1, DataState::Empty);
    alone.peers = BTreeMap::from([(NodeId(1), "host1:1".into())]);
    assert_eq!(decide(&alone, &BTreeMap::new()), Step::CreateGroup);
    alone.data_state = DataState::Adopted(GROUP);
    assert_eq!(decide(&alone, &BTreeMap::new()), Step::Initialise);
}

#[test]
fn an_invited_node_and_a_node_with_data_take_part() {
    assert_eq!(decide(&local(2, DataState::Adopted(GROUP)), &BTreeMap::new()), Step::Run);
    assert_eq!(decide(&local(1, DataState::Formed(GROUP)), &BTreeMap::new()), Step::Run);
}

#[test]
fn differing_peer_lists_are_refused() {
    let mut other = info(3, DataState::Empty);
    other.peers.insert(NodeId(3), "elsewhere:1".into());
    let step = decide(&local(1, DataState::Empty), &reports([other]));
    let Step::Refuse(Refusal::PeerListsDiffer { peer, ours, theirs }) = step else {
        panic!("{step:?}");
    };
    assert_eq!(peer, NodeId(3));
    assert_eq!(ours, "1=host1:1,2=host2:1,3=host3:1");
    assert_eq!(theirs, "1=host1:1,2=host2:1,3=elsewhere:1");
}

#[test]
fn a_node_with_data_does_not_mind_another_peer_list() {
    let mut other = info(3, DataState::Formed(GROUP));
    other.peers.insert(NodeId(4), "host4:1".into());
    assert_eq!(decide(&local(1, DataState::Formed(GROUP)), &reports([other])), Step::Run);
}

#[test]
fn a_wiped_node_is_refused_by_the_first_peer_that_knows_it() {
    for node in 1..=2 {
        let survivor = reports([info(3, DataState::Formed(GROUP))]);
        let refusal = Refusal::Wiped { node: NodeId(node), peer: NodeId(3), group: GROUP };
        assert_eq!(decide(&local(node, DataState::Empty), &survivor), Step::Refuse(refusal));
    }
}

#[test]
fn a_wiped_founder_is_refused_by_those_it_had_invited() {
    let invited = reports([info(2, DataState::Adopted(GROUP))]);
    let step = decide(&local(1, DataState::Empty), &invited);
    assert!(matches!(step, Step::Refuse(Refusal::Wiped { .. })), "{step:?}");
}

#[test]
fn a_wiped_majority_does_not_form_again_beside_a_survivor() {
    let all = reports([info(2, DataState::Empty), info(3, DataState::Formed(GROUP))]);
    let step = decide(&local(1, DataState::Empty), &all);
    assert!(matches!(step, Step::Refuse(Refusal::Wiped { .. })), "{step:?}");
}

#[test]
fn a_second_group_under_the_same_name_is_refused() {
    let mut stranger = info(2, DataState::Formed(GROUP));
    stranger.members = BTreeSet::from([NodeId(2), NodeId(5), NodeId(6)]);
    let step = decide(&local(1, DataState::Empty), &reports([stranger]));
    let refusal =
        Refusal::SecondGroup { peer: NodeId(2), group: GROUP, broker_name: "broker-a".into() };
    assert_eq!(step, Step::Refuse(refusal));
}

#[test]
fn another_groups_directory_is_refused_when_most_peers_differ() {
    let astray = local(1, DataState::Formed(OTHER));
    let one = reports([info(2, DataState::Formed(GROUP))]);
    assert_eq!(decide(&astray, &one), Step::Run);
    let two = reports([info(2, DataState::Formed(GROUP)), info(3, DataState::Formed(GROUP))]);
    let refusal = Refusal::OtherGroup { ours: OTHER, theirs: GROUP };
    assert_eq!(decide(&astray, &two), Step::Refuse(refusal));
}

#[test]
fn one_stray_peer_does_not_stop_a_member() {
    let member = local(1, DataState::Formed(GROUP));
    let stray = reports([info(2, DataState::Formed(GROUP)), info(3, DataState::Formed(OTHER))]);
    assert_eq!(decide(&member, &stray), Step::Run);
    let stranger = BTreeMap::from([(NodeId(3), PeerReport::WrongSecret)]);
    assert_eq!(decide(&member, &stranger), Step::Run);
}

#[test]
fn an_invited_node_refuses_a_group_that_is_not_the_one_it_was_invited_to() {
    let step =
        decide(&local(2, DataState::Adopted(GROUP)), &reports([info(3, DataState::Formed(OTHER))]));
    let refusal = Refusal::OtherGroup { ours: GROUP, theirs: OTHER };
    assert_eq!(step, Step::Refuse(refusal));
}

#[test]
fn a_wrong_secret_is_refused() {
    let wrong_secrets = BTreeMap::from([(NodeId(2), PeerReport::WrongSecret)]);
    let refusal = Refusal::WrongSecret { peer: NodeId(2), addr: "host2:1".into() };
    assert_eq!(decide(&local(1, DataState::Empty), &wrong_secrets), Step::Refuse(refusal));
    let all = BTreeMap::from([
        (NodeId(2), PeerReport::WrongSecret),
        (NodeId(3), PeerReport::WrongSecret),
    ]);
    let step = decide(&local(1, DataState::Formed(GROUP)), &all);
    assert!(matches!(step, Step::Refuse(Refusal::WrongSecret { .. })), "{step:?}");
}

#[test]
fn an_address_that_answers_as_somebody_else_is_refused() {
    let mut other = info(3, DataState::Empty);
    other.node = NodeId(2);
    let wrong = BTreeMap::from([(NodeId(3), PeerReport::Info(other))]);
    let step = decide(&local(1, DataState::Empty), &wrong);
    assert!(matches!(step, Step::Refuse(Refusal::WrongAddress { .. })), "{step:?}");

    let mut other = info(3, DataState::Empty);
    other.broker_name = "broker-b".into();
    let step = decide(&local(1, DataState::Empty), &reports([other]));
    assert!(matches!(step, Step::Refuse(Refusal::WrongBroker { .. })), "{step:?}");
}
