//! Membership in a Kafka cluster with ZooKeeper. It is used only if `zookeeper.connect` is set.
//!
//! `joining` is the start as a member, `staying` follows ZooKeeper afterwards, `store` writes to it.
//! `control` serves the controller's requests, and `controller` sends them while this broker is elected.
//!
//! Invariant: roles of partitions come from the controller's LeaderAndIsr requests. The metadata in
//! [`live_image`] is for clients and for settings.

pub(crate) mod control;
pub(crate) mod controller;
mod identity;
pub(crate) mod isr_notification;
pub(crate) mod joining;
pub(crate) mod live_image;
mod offline_replicas;
mod reading;
mod registration;
mod registrations;
pub(crate) mod staying;
mod store;
pub(crate) mod unwritable;
mod zookeeper;

use std::rc::Rc;
use std::sync::Arc;

use crate::shard::Shard;

/// Ends the session of a member, and with it the registration: the last step of a shutdown, since the
/// controller elects other leaders then.
pub async fn leave(shard: &Rc<Shard>) {
    if let Some(thread) = shard.find_part::<controller::ControllerThread>() {
        thread.stop();
    }
    if let Some(session) = shard.find_part::<Arc<zookeeper::session::Session>>() {
        session.close().await;
    }
}
