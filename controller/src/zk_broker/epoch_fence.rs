//! Rejects requests of former controllers, and those for an earlier registration of the broker.

use protocol::error::ErrorCode;
use protocol::ids::BrokerEpoch;
use protocol::messages::leader_and_isr::LeaderAndIsrRequest;
use protocol::messages::stop_replica::StopReplicaRequest;
use protocol::messages::update_metadata::UpdateMetadataRequest;

use crate::zookeeper::ControllerEpoch;

/// The epochs in a controller's request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ControlRequestEpochs {
    /// The epoch of the controller.
    pub controller: ControllerEpoch,
    /// The registration of the broker that the request is for; [`BrokerEpoch::NONE`] in old versions.
    pub broker: BrokerEpoch,
    /// Whether a KRaft controller sent it, during a migration. `broker` is then an epoch of the quorum.
    pub is_kraft_controller: bool,
}

impl From<&LeaderAndIsrRequest<'_>> for ControlRequestEpochs {
    fn from(request: &LeaderAndIsrRequest<'_>) -> Self {
        Self {
            is_kraft_controller: request.is_kraft_controller,
            ..Self::new(request.controller_epoch, request.broker_epoch)
        }
    }
}

impl From<&StopReplicaRequest<'_>> for ControlRequestEpochs {
    fn from(request: &StopReplicaRequest<'_>) -> Self {
        Self {
            is_kraft_controller: request.is_kraft_controller,
            ..Self::new(request.controller_epoch, request.broker_epoch)
        }
    }
}

impl From<&UpdateMetadataRequest<'_>> for ControlRequestEpochs {
    fn from(request: &UpdateMetadataRequest<'_>) -> Self {
        Self {
            is_kraft_controller: request.is_kraft_controller,
            ..Self::new(request.controller_epoch, request.broker_epoch)
        }
    }
}

impl ControlRequestEpochs {
    fn new(controller: i32, broker: i64) -> Self {
        Self {
            controller: ControllerEpoch(controller),
            broker: BrokerEpoch(broker),
            is_kraft_controller: false,
        }
    }

    /// Whether a LeaderAndIsr or UpdateMetadata request with this `Type` names every partition that concerns the
    /// broker. The first requests of a KRaft controller do, in place of deletions that were not sent.
    pub fn is_full_request(&self, request_type: i8) -> bool {
        const FULL: i8 = 2;
        self.is_kraft_controller && request_type == FULL
    }
}

/// The newest controller that a broker knows of.
#[derive(Clone, Debug, Default)]
pub struct ControlRequestEpochFence {
    newest: ControllerEpoch,
    /// The last registration for which no request is admitted.
    revoked: Option<BrokerEpoch>,
}

impl ControlRequestEpochFence {
    /// For a broker that has read this epoch in ZooKeeper at its start. Its replicas have no leader epoch yet, so
    /// nothing else keeps a replaced controller from deleting them.
    pub fn new(newest: ControllerEpoch) -> ControlRequestEpochFence {
        ControlRequestEpochFence {
            newest,
            revoked: None,
        }
    }

    /// Rejects all requests for this registration from now on, because an older copy of ZooKeeper has it too, and
    /// a controller may be working from that copy. The broker has to register again.
    pub fn revoke(&mut self, registered: BrokerEpoch) {
        self.revoked = Some(registered);
    }

    /// Rejects an obsolete request to a broker that is registered with the epoch `registered`: in the quorum if a KRaft
    /// controller sent it, otherwise in ZooKeeper.
    ///
    /// A later broker epoch is accepted: the controller may learn it before the broker does. A KRaft controller
    /// sends nothing before a heartbeat, so a request that precedes the registration is for an earlier process.
    pub fn admit(
        &mut self,
        request: ControlRequestEpochs,
        registered: BrokerEpoch,
    ) -> Result<(), ErrorCode> {
        let is_earlier = request.broker != BrokerEpoch::NONE && request.broker < registered;
        let is_unregistered = match request.is_kraft_controller {
            true => registered == BrokerEpoch::NONE,
            false => self.revoked >= Some(request.broker.max(registered)),
        };
        if is_earlier || is_unregistered {
            return Err(ErrorCode::StaleBrokerEpoch);
        }
        if request.controller < self.newest {
            return Err(ErrorCode::StaleControllerEpoch);
        }
        self.newest = request.controller;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_for_a_revoked_registration_are_refused() {
        let mut fence = ControlRequestEpochFence::default();
        fence.revoke(BrokerEpoch(70));
        let mut admits = |broker, registered| {
            let request = ControlRequestEpochs::new(3, broker);
            fence.admit(request, BrokerEpoch(registered)).is_ok()
        };
        assert!(!admits(70, 70));
        assert!(!admits(-1, 70));
        assert!(admits(80, 70), "the controller knows the new epoch first");
        assert!(admits(-1, 80));
    }

    #[test]
    fn requests_of_a_kraft_controller_need_the_registration_in_the_quorum() {
        let mut fence = ControlRequestEpochFence::default();
        fence.revoke(BrokerEpoch(70));
        let mut admits = |broker, registered| {
            let request = ControlRequestEpochs {
                is_kraft_controller: true,
                ..ControlRequestEpochs::new(3, broker)
            };
            fence.admit(request, BrokerEpoch(registered)).is_ok()
        };
        assert!(!admits(5, -1));
        assert!(!admits(5, 9));
        assert!(admits(9, 9), "a revoked epoch is one of ZooKeeper");
    }

    #[test]
    fn obsolete_requests_are_refused() {
        let mut fence = ControlRequestEpochFence::default();
        let cases = [
            (3, 70, Ok(())),
            (3, 70, Ok(())),
            (4, 69, Err(ErrorCode::StaleBrokerEpoch)),
            (3, 71, Ok(())),
            (4, -1, Ok(())),
            (3, 70, Err(ErrorCode::StaleControllerEpoch)),
            (3, 69, Err(ErrorCode::StaleBrokerEpoch)),
            (4, 70, Ok(())),
        ];
        for (controller, broker, expected) in cases {
            let request = ControlRequestEpochs::new(controller, broker);
            let response = fence.admit(request, BrokerEpoch(70));
            assert_eq!(response, expected, "{request:?}");
        }
    }
}
