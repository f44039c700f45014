//! Topic attributes, group settings, and every command of Apache's mqadmin.
