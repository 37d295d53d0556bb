//! Finds out whether another broker runs. A proxy accepts connections by itself, so only a response counts.

use std::io::ErrorKind::{BrokenPipe, ConnectionRefused, ConnectionReset, UnexpectedEof};
use std::time::Duration;

use controller::fail_over::Probe;
use controller::image::AdvertisedEndpoint;
use node::SharedNodeState;

use super::connection::{BrokerConnection, OutboundError, VersionedConnection};

const TIMEOUT: Duration = Duration::from_secs(1);

/// Connects, logs in and requests the API versions.
pub async fn probe(
    node: &SharedNodeState,
    endpoint: &AdvertisedEndpoint,
) -> Result<BrokerConnection, Probe> {
    let opening = VersionedConnection::open(node, endpoint);
    match ring::timer::timeout(TIMEOUT, opening).await {
        Ok(opened) => opened.map(|it| it.connection).map_err(|it| outcome_of(&it)),
        Err(_) => Err(Probe::Silent),
    }
}

/// What the failure of a new connection shows.
pub fn outcome_of(error: &OutboundError) -> Probe {
    use OutboundError::*;
    match error {
        Connect(error) => match error.kind() {
            ConnectionRefused | ConnectionReset | BrokenPipe | UnexpectedEof => Probe::Refused,
            _ => Probe::Silent,
        },
        Closed => Probe::Refused,
        ConnectTimeout(_) | ResponseTimeout(_) => Probe::Silent,
        Security(_) | InvalidResponse(_) | InvalidRequest(_) => Probe::Responds,
    }
}
