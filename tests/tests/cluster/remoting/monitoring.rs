//! The figures that monitoring tools read.
