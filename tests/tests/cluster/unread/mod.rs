//! Unread messages stay: past their retention time, at a size limit and on a full disk.

mod absence;
mod disks;
mod given_up;
mod idle_groups;
mod size_limits;
mod steps;
mod topic_kinds;
mod traffic;
