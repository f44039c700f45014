//! Filters at the length limit.

use proto::filter::Expression;

#[test]
fn a_long_run_of_signs_is_refused_unless_it_is_a_comment() {
    let signs = "-".repeat(60_000);
    assert!(format!("a={signs}1").parse::<Expression>().is_err());
    assert!(format!("a=\n{signs}1").parse::<Expression>().is_err());
    assert!(format!("a={signs}\n--1").parse::<Expression>().is_ok());
}
