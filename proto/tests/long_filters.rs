//! Filters at the length limit.

use std::time::{Duration, Instant};

use proto::filter::Expression;

#[test]
fn a_long_run_of_signs_is_refused_unless_it_is_a_comment() {
    let signs = "-".repeat(60_000);
    assert!(format!("a={signs}1").parse::<Expression>().is_err());
    assert!(format!("a=\n{signs}1").parse::<Expression>().is_err());
    assert!(format!("a={signs}\n--1").parse::<Expression>().is_ok());
}

/// Plus signs start no comment, so they show what a linear scan costs on this machine.
#[test]
fn minus_signs_cost_no_more_than_plus_signs() {
    let fastest = |sign: &str| -> Duration {
        let text = format!("a={}1", sign.repeat(60_000));
        let parse = |_| {
            let start = Instant::now();
            assert!(text.parse::<Expression>().is_err());
            start.elapsed()
        };
        (0..5).map(parse).min().expect("five runs")
    };
    let minus = fastest("-");
    let plus = fastest("+");
    assert!(minus < 20 * plus, "{minus:?} against {plus:?}");
}
