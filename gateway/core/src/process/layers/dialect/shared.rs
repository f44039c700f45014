//! The keys that RocketMQ's broker and proxy have in common: access control and metrics.

use super::table::{
    Fixed,
    Value::{ClassOf, Whether},
    derived, fixed,
};

const AUTH_PACKAGE: &str = "org.apache.rocketmq.";
const AUTH_MODE: &str = "auth.mode turns authentication and authorization on together, and only enforce refuses requests";
const NO_PLUG_INS: &str =
    "plug-ins are not loaded: users and policies are those of mqadmin createUser and createAcl";
pub(super) const PLAIN_ACL: &str =
    "the users of plain_acl.yml do not exist until mqadmin importAcl creates them";
const NO_EXEMPTIONS: &str = "no request is exempt from access control";

pub(super) const SHARED: &[Fixed] = &[
    derived("authenticationEnabled", Whether("auth.mode", "enforce"), AUTH_MODE),
    derived("authorizationEnabled", Whether("auth.mode", "enforce"), AUTH_MODE),
    derived("authenticationProvider", ClassOf(AUTH_PACKAGE), NO_PLUG_INS),
    derived("authenticationMetadataProvider", ClassOf(AUTH_PACKAGE), NO_PLUG_INS),
    derived("authenticationStrategy", ClassOf(AUTH_PACKAGE), NO_PLUG_INS),
    derived("authorizationProvider", ClassOf(AUTH_PACKAGE), NO_PLUG_INS),
    derived("authorizationMetadataProvider", ClassOf(AUTH_PACKAGE), NO_PLUG_INS),
    derived("authorizationStrategy", ClassOf(AUTH_PACKAGE), NO_PLUG_INS),
    fixed("authenticationWhitelist", "", NO_EXEMPTIONS),
    fixed("authorizationWhitelist", "", NO_EXEMPTIONS),
    fixed(
        "initAuthenticationUser",
        "",
        "this user is not created; auth.initial_user_file names the first user",
    ),
    fixed(
        "innerClientAuthenticationCredentials",
        "",
        "this user is not created; nodes authenticate each other with auth.secret_file",
    ),
    fixed("aclEnable", "false", PLAIN_ACL),
    fixed("migrateAuthFromV1Enabled", "false", PLAIN_ACL),
    fixed("metricsLabel", "", "metrics do not get these labels"),
    fixed("metricsInDelta", "false", "counters are cumulative"),
];
