//! Evaluates an expression against a message.
//!
//! Every property is a string, and is converted when compared with a number. An incomparable pair
//! makes the entire expression false, even under a NOT.

use std::cmp::Ordering;

use super::{Comparison, Expression, Match, Node};
use crate::{encoded_message::borrowed::BorrowedMessage, remoting::PropertyMap, v2};

/// The value of a subexpression. `Null` is neither true nor false.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Value<'a> {
    Null,
    Bool(bool),
    Int(i64),
    Float(f64),
    Text(&'a str),
}

/// Two values cannot be compared, so the message does not match.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Incomparable;

type EvalResult<'a> = Result<Value<'a>, Incomparable>;

impl Expression {
    /// Whether the expression is true for this message.
    #[must_use]
    pub fn matches(&self, message: &v2::Message) -> bool {
        let encoded = prost::Message::encode_to_vec(message);
        BorrowedMessage::read(&encoded)
            .is_ok_and(|message| self.matches_map(&PropertyMap::new(&message, "")))
    }

    /// Like [`Self::matches`], for a message of either protocol.
    #[must_use]
    pub fn matches_map(&self, properties: &PropertyMap<'_>) -> bool {
        self.matches_properties(|name| properties.get(name))
    }

    /// Like [`Self::matches`], with a function that looks up properties.
    pub fn matches_properties<'a>(&'a self, properties: impl Fn(&str) -> Option<&'a str>) -> bool {
        truth(&self.0, &properties) == Ok(Some(true))
    }
}

/// Evaluates to true, false or unknown. A bare property is never true, whatever its value.
fn truth<'a>(
    node: &'a Node,
    properties: &impl Fn(&str) -> Option<&'a str>,
) -> Result<Option<bool>, Incomparable> {
    Ok(match value(node, properties)? {
        Value::Null => None,
        Value::Bool(truth) => Some(truth),
        Value::Int(_) | Value::Float(_) | Value::Text(_) => Some(false),
    })
}

fn value<'a>(node: &'a Node, properties: &impl Fn(&str) -> Option<&'a str>) -> EvalResult<'a> {
    let of_property = |name: &str| properties(name).map_or(Value::Null, Value::Text);
    Ok(match node {
        Node::Text(text) => Value::Text(text),
        Node::Int(number) => Value::Int(*number),
        Node::Float(number) => Value::Float(*number),
        Node::Bool(truth) => Value::Bool(*truth),
        Node::Null => Value::Null,
        Node::Property(name) => of_property(name),
        Node::Negate(of) => match value(of, properties)? {
            Value::Int(number) => Value::Int(-number),
            Value::Float(number) => Value::Float(-number),
            Value::Null | Value::Bool(_) | Value::Text(_) => Value::Null,
        },
        Node::Not(of) => from_truth(truth(of, properties)?.map(|truth| !truth)),
        Node::And(parts) => from_truth(decided_by(false, parts, properties)?),
        Node::Or(parts) => from_truth(decided_by(true, parts, properties)?),
        Node::Compare(comparison, parts) => {
            let [left, right] = &**parts;
            compare(*comparison, value(left, properties)?, value(right, properties)?)?
        }
        Node::IsNull { of, not } => Value::Bool((value(of, properties)? == Value::Null) != *not),
        Node::Between { parts, not } => {
            let [of, low, high] = &**parts;
            let bound = |node| value(node, properties);
            between(bound(of)?, || bound(low), || bound(high), *not)?
        }
        Node::In { property, list, not } => match properties(property) {
            None => Value::Null,
            Some(text) => Value::Bool(list.iter().any(|one| **one == *text) != *not),
        },
        // A missing property fails both the match and its negation.
        Node::Match { property, how, text, not } => {
            Value::Bool(properties(property).is_some_and(|found| how.holds(found, text) != *not))
        }
    })
}

fn from_truth<'a>(truth: Option<bool>) -> Value<'a> {
    truth.map_or(Value::Null, Value::Bool)
}

/// Short-circuits on the first operand equal to `decisive`. Otherwise the result is unknown if any
/// operand is.
fn decided_by<'a>(
    decisive: bool,
    parts: &'a [Node],
    properties: &impl Fn(&str) -> Option<&'a str>,
) -> Result<Option<bool>, Incomparable> {
    let mut result = Some(!decisive);
    for part in parts {
        match truth(part, properties)? {
            Some(truth) if truth == decisive => return Ok(Some(decisive)),
            Some(_) => (),
            None => result = None,
        }
    }
    Ok(result)
}

/// As `value >= low AND value <= high`, and the opposite as `value < low OR value > high`.
fn between<'a>(
    value: Value<'a>,
    low: impl FnOnce() -> EvalResult<'a>,
    high: impl FnOnce() -> EvalResult<'a>,
    not: bool,
) -> EvalResult<'a> {
    let (first, second) = if not {
        (Comparison::Less, Comparison::Greater)
    } else {
        (Comparison::GreaterOrEqual, Comparison::LessOrEqual)
    };
    let decisive = Value::Bool(not);
    let low = compare(first, value, low()?)?;
    if low == decisive {
        return Ok(decisive);
    }
    let high = compare(second, value, high()?)?;
    Ok(match (low, high) {
        (_, high) if high == decisive => decisive,
        (Value::Null, _) | (_, Value::Null) => Value::Null,
        _ => Value::Bool(!not),
    })
}

fn compare<'a>(comparison: Comparison, left: Value<'a>, right: Value<'a>) -> EvalResult<'a> {
    let test: fn(Ordering) -> bool = match comparison {
        Comparison::Equal => return equal(left, right),
        Comparison::NotEqual => {
            return Ok(match equal(left, right)? {
                Value::Bool(equal) => Value::Bool(!equal),
                other => other,
            });
        }
        Comparison::Less => Ordering::is_lt,
        Comparison::LessOrEqual => Ordering::is_le,
        Comparison::Greater => Ordering::is_gt,
        Comparison::GreaterOrEqual => Ordering::is_ge,
    };
    let ordering = match (left, right) {
        (Value::Null, _) | (_, Value::Null) => return Ok(Value::Null),
        // Strings are ordered only as numbers.
        (Value::Text(left), Value::Text(right)) => floats(float(left)?, float(right)?),
        (left, right) => numbers(left, right)?,
    };
    Ok(Value::Bool(test(ordering)))
}

/// Unknown when the left one is missing, false when the right one is, true when both are.
fn equal<'a>(left: Value<'a>, right: Value<'a>) -> EvalResult<'a> {
    Ok(match (left, right) {
        (Value::Null, Value::Null) => Value::Bool(true),
        (Value::Null, _) => Value::Null,
        (_, Value::Null) => Value::Bool(false),
        (Value::Text(left), Value::Text(right)) => Value::Bool(left == right),
        (Value::Bool(left), Value::Bool(right)) => Value::Bool(left == right),
        (Value::Text(left), Value::Bool(right)) => {
            Value::Bool(left.eq_ignore_ascii_case("true") == right)
        }
        (Value::Bool(_), Value::Text(_)) => return Err(Incomparable),
        (Value::Bool(_), Value::Int(_) | Value::Float(_))
        | (Value::Int(_) | Value::Float(_), Value::Bool(_)) => Value::Bool(false),
        (left, right) => Value::Bool(numbers(left, right)?.is_eq()),
    })
}

/// Compares two values of which at least one is a number. A string is parsed as the other's type.
fn numbers(left: Value<'_>, right: Value<'_>) -> Result<Ordering, Incomparable> {
    #[expect(clippy::cast_precision_loss, reason = "whole numbers become floats beside floats")]
    Ok(match (left, right) {
        (Value::Int(left), Value::Int(right)) => left.cmp(&right),
        (Value::Text(left), Value::Int(right)) => int(left)?.cmp(&right),
        (Value::Int(left), Value::Text(right)) => left.cmp(&int(right)?),
        (Value::Int(left), Value::Float(right)) => floats(left as f64, right),
        (Value::Float(left), Value::Int(right)) => floats(left, right as f64),
        (Value::Float(left), Value::Float(right)) => floats(left, right),
        (Value::Text(left), Value::Float(right)) => floats(float(left)?, right),
        (Value::Float(left), Value::Text(right)) => floats(left, float(right)?),
        (Value::Null | Value::Bool(_), _)
        | (_, Value::Null | Value::Bool(_))
        | (Value::Text(_), Value::Text(_)) => return Err(Incomparable),
    })
}

fn floats(left: f64, right: f64) -> Ordering {
    left.partial_cmp(&right).expect("texts that are no numbers were refused")
}

fn int(text: &str) -> Result<i64, Incomparable> {
    text.parse().map_err(|_| Incomparable)
}

/// Digits, a point, an exponent and signs; no words such as `inf` and `nan`.
fn float(text: &str) -> Result<f64, Incomparable> {
    let text = text.trim_ascii();
    let is_numeric = |c: char| c.is_ascii_digit() || matches!(c, '.' | '+' | '-' | 'e' | 'E');
    if !text.chars().all(is_numeric) {
        return Err(Incomparable);
    }
    text.parse().map_err(|_| Incomparable)
}

impl Match {
    fn holds(self, found: &str, text: &str) -> bool {
        match self {
            Self::Contains => found.contains(text),
            Self::StartsWith => found.starts_with(text),
            Self::EndsWith => found.ends_with(text),
        }
    }
}
