//! SQL92 filter expressions in RocketMQ's dialect: the only identifiers are message properties, and
//! there is no arithmetic.
//!
//! `lexer` produces tokens, `parser` builds an [`Expression`], `eval` applies it to a message, and
//! `print` formats it. No input causes recursion deeper than
//! [`limits::FILTER_DEPTH`].

mod eval;
mod lexer;
mod parser;
mod print;
#[cfg(test)]
mod tests;

use std::str::FromStr;

use thiserror::Error;

use super::InvalidFilter;
use crate::limits;

/// A parsed expression, ready to be applied to any number of messages.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expression(Node);

/// An invalid expression, with the position and the reason.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{what} at byte {at}")]
pub struct InvalidSql {
    /// Byte offset of the invalid part.
    pub at: usize,
    pub what: SqlErrorKind,
}

/// Why an expression is invalid.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum SqlErrorKind {
    #[error("expected {0}")]
    Expected(&'static str),
    #[error("unexpected character {0:?}")]
    Character(char),
    #[error("unterminated string")]
    OpenText,
    #[error("unterminated comment")]
    OpenComment,
    #[error("a number out of range")]
    Number,
    #[error("nested deeper than {max} levels")]
    TooDeep { max: usize },
    #[error("a value that is not a boolean")]
    NotBoolean,
    #[error("a value that cannot be ordered")]
    NotOrdered,
    #[error("NULL cannot be compared; use IS NULL")]
    NullCompared,
    #[error("a boolean compared with another type")]
    Incompatible,
    #[error("the lower bound of BETWEEN is above the upper one")]
    Bounds,
    #[error("expected a property before IN, CONTAINS, STARTSWITH or ENDSWITH")]
    NotProperty,
    #[error("an empty search string")]
    EmptyText,
}

/// One operator or operand. The parser has made sure that operands fit their operators.
#[derive(Clone, Debug, PartialEq)]
enum Node {
    Text(Box<str>),
    /// Never negative: a sign is an operator.
    Int(i64),
    /// Positive and finite.
    Float(f64),
    Bool(bool),
    Null,
    Property(Box<str>),
    Negate(Box<Node>),
    Not(Box<Node>),
    /// At least two.
    And(Vec<Node>),
    /// At least two.
    Or(Vec<Node>),
    Compare(Comparison, Box<[Node; 2]>),
    IsNull {
        of: Box<Node>,
        not: bool,
    },
    /// The value, the lower and the upper bound.
    Between {
        parts: Box<[Node; 3]>,
        not: bool,
    },
    In {
        property: Box<str>,
        list: Vec<Box<str>>,
        not: bool,
    },
    Match {
        property: Box<str>,
        how: Match,
        text: Box<str>,
        not: bool,
    },
}

// Floats here are finite, so every one equals itself.
impl Eq for Node {}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Comparison {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Match {
    Contains,
    StartsWith,
    EndsWith,
}

impl FromStr for Expression {
    type Err = InvalidFilter;

    fn from_str(text: &str) -> Result<Self, InvalidFilter> {
        let found = text.len();
        let max = limits::FILTER_BYTES;
        if found > max {
            return Err(InvalidFilter::TooLong { found, max });
        }
        Ok(Self(parser::parse(&lexer::tokens(text)?, text.len())?))
    }
}
