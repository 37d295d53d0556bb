//! Checks the rules for all files of the repository: dependencies, descriptions, sizes, banned
//! words and calls, comparisons of secrets, names of files, links, and references to tests.
//!
//! Each rule has a list of exceptions with reasons. An exception that is no longer needed is an
//! error too.

mod banned;
mod constant_time;
mod disk_calls;
mod layers;
mod links;
mod new_clusters;
mod shape;
mod sources;
mod traps;
