//! Checks the messages of this crate against random frames built from Kafka's layouts, frames that
//! Kafka wrote, and another implementation.

mod any_message;
mod budget;
mod golden;
mod in_frame;
mod layout;
mod oracle;
mod record_sets;
mod refusals;
mod round_trip;
mod versions;
