//! The bare broker of `bench-compare`, which shows the limits of the machine.

#![deny(unsafe_code)]

pub mod floor;
