pub(crate) mod disk;
mod runtime;
mod standing;

pub use crate::compat::ops::*;
