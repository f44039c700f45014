use super::*;

fn policy(line: &str) -> Policy {
    let words: Vec<&str> = line.split(' ').collect();
    Policy {
        deny: words[0] == "deny",
        actions: words[1].split(',').map(str::to_owned).collect(),
        resource: words[2].to_owned(),
        source_ips: words[3..].iter().map(|ip| (*ip).to_owned()).collect(),
    }
}

fn gives(lines: &[&str], permission: &Permission, source: &str) -> bool {
    let rules: Vec<Rule> = lines.iter().map(|line| Rule::parse(&policy(line)).unwrap()).collect();
    allows(&rules, permission, "prod", source.parse().unwrap())
}

#[test]
fn a_resource_matches_by_type_and_by_name_or_prefix() {
    let topic = |name| Permission::topic(name, Actions::GET);
    let group = |name| Permission::group(name, Actions::GET);
    for (resource, permission, expected) in [
        ("Topic:orders", topic("orders"), true),
        ("Topic:orders", topic("orders2"), false),
        ("Topic:orders", group("orders"), false),
        ("Topic:ord*", topic("orders"), true),
        ("Topic:ord*", topic("a%orders"), false),
        ("Topic:RMQ_SYS_TRACE_TOPIC", topic("RMQ_TRACE_TOPIC"), true),
        ("Topic:RMQ_SYS_*", topic("RMQ_TRACE_TOPIC"), true),
        ("Group:RMQ_SYS_TRACE_TOPIC", group("RMQ_TRACE_TOPIC"), false),
        ("Namespace:a", topic("a%orders"), true),
        ("Namespace:a", group("a%billing"), true),
        ("Namespace:a", topic("%DLQ%a%billing"), true),
        ("Namespace:a", topic("ab%orders"), false),
        ("Namespace:*", topic("orders"), false),
        ("Namespace:*", topic("%DLQ%billing"), false),
        ("Cluster:prod", Permission::cluster(Actions::GET), true),
        ("Cluster:staging", Permission::cluster(Actions::GET), false),
        ("Cluster:prod", topic("orders"), false),
        ("*", group("billing"), true),
        ("*", Permission::super_user(), false),
    ] {
        let line = format!("allow All {resource}");
        assert_eq!(gives(&[&line], &permission, "::1"), expected, "{resource}: {permission}");
    }
}

#[test]
fn deny_wins_for_its_actions_and_no_match_denies() {
    let rules = ["allow Pub,Sub Topic:orders", "deny Pub Topic:*"];
    let asks = |actions| gives(&rules, &Permission::topic("orders", actions), "::1");
    assert!(!asks(Actions::PUB));
    assert!(asks(Actions::SUB));
    assert!(asks(Actions::PUB.or(Actions::SUB)));
    assert!(!asks(Actions::PUB.or(Actions::DELETE)));
}

#[test]
fn a_policy_applies_only_to_its_source_addresses() {
    let rules = ["allow Pub Topic:t 10.0.0.0/24 10.0.1.5-10.0.1.9 fd00::/8", "deny Pub * 10.0.0.7"];
    let from = |source| gives(&rules, &Permission::topic("t", Actions::PUB), source);
    for source in ["10.0.0.1", "::ffff:10.0.0.255", "10.0.1.9", "fd00::1"] {
        assert!(from(source), "{source}");
    }
    for source in ["10.0.0.7", "::ffff:10.0.0.7", "10.0.1.10", "::1"] {
        assert!(!from(source), "{source}");
    }
}

#[test]
fn policies_are_stored_in_one_spelling_and_invalid_ones_are_named() {
    let stored = normalized(&policy("allow SUB,pub topic:Orders*"));
    assert_eq!(stored, Ok(policy("allow Pub,Sub Topic:Orders*")));
    for (line, named) in [
        ("allow Write Topic:t", "Write"),
        ("allow Pub t", "\"t\""),
        ("allow Pub Topic:", "Topic:"),
        ("allow Pub Topic:a*b", "a*b"),
        ("allow Pub Queue:t", "Queue:t"),
        ("allow Pub * 10.0.0.9-10.0.0.1", "10.0.0.9"),
        ("allow Pub * 10.0.0.1-::1", "::1"),
    ] {
        let error = normalized(&policy(line)).unwrap_err().to_string();
        assert!(error.contains(named), "{line}: {error}");
    }
}

#[test]
fn a_secret_key_is_required_and_never_shown() {
    let account =
        |key: &str| Account { secret: Some(Secret { key: key.into() }), ..Account::default() };
    assert!(check_account(&account(" ")).is_err());
    assert!(check_account(&account("hunter2")).is_ok());
    assert!(!format!("{:?}", account("hunter2")).contains("hunter2"));
    assert!(check_user_name("a:b").is_err() && check_user_name("app.orders@eu").is_ok());
}
