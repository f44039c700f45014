//! The replicated options.

mod apply;
pub(crate) mod table;
#[cfg(test)]
mod tests;
