//! Registers the node in ZooKeeper as `/brokers/ids/<id>`. The transaction that creates the znode is the
//! broker's epoch, by which the controller distinguishes one start of a broker from the next.
//!
//! The znode ends with the session. After kill -9 that of the previous process exists until its
//! session expires: the node waits for that.

use std::time::Duration;

use controller::image::AdvertisedEndpoint;
use controller::zookeeper::{ZkBrokerRegistration, ZnodeContent, ZnodePath};
use protocol::ids::{BrokerEpoch, BrokerId};
use zookeeper::{
    RETRY_AFTER, VersionedZnode, ZkRejectionReason, ZkResult, ZkSessionId, ZkWriteOp,
    ZnodeCreateMode, ZooKeeperClient, ZooKeeperError, read_all,
};

/// Why the node is not registered.
#[derive(Clone, Debug, thiserror::Error)]
pub enum BrokerRegistrationError {
    /// The id belongs to a broker that runs.
    #[error(
        "broker {id} is registered in ZooKeeper by another process ({addresses}), and was so for {} s: \
         stop that process, or set another broker.id",
        waited.as_secs()
    )]
    Taken {
        id: BrokerId,
        /// Its advertised listeners.
        addresses: String,
        waited: Duration,
    },
    /// Clients could not distinguish the brokers.
    #[error(
        "broker {other} is registered with the address {address} too: check advertised.listeners"
    )]
    SameAddress { other: BrokerId, address: String },
    /// Kafka's controller fails while a broker has no listener with the name that it connects to.
    #[error(
        "broker {other} has no listener {listener}, which is this broker's inter.broker.listener.name: \
         all brokers of a cluster must have the same"
    )]
    OtherListener { other: BrokerId, listener: String },
    /// Kafka's controller may connect to a listener that only this broker does not have.
    #[error(
        "all other brokers of the cluster have a listener {listener}, and this one has none of that name. \
         The controller may send its requests there, and fails without it: add it to listeners"
    )]
    MissingListener { listener: String },
    /// The brokers of a cluster have racks, or none has.
    #[error(
        "broker.rack is not set, but the other brokers of the cluster have racks. Kafka creates no \
         topics while only some have one: set broker.rack"
    )]
    NoRack,
    #[error("the broker cannot be registered in ZooKeeper: {0}")]
    ZooKeeper(#[from] ZooKeeperError),
}

/// Checks the registration against those of the other brokers, and removes a rack that they do not
/// have: Kafka creates no topics while only some brokers have a rack. `listener` is the name of the
/// listener that the brokers use among themselves.
pub async fn fit(
    zookeeper: &dyn ZooKeeperClient,
    id: BrokerId,
    listener: &str,
    registration: &mut ZkBrokerRegistration,
) -> Result<(), BrokerRegistrationError> {
    let mut others = Vec::new();
    let mut znodes = zookeeper.children(&ZnodePath::Brokers).await?;
    znodes.retain(|znode| *znode != ZnodePath::Broker(id));
    read_all(zookeeper, 1, znodes, |znode, stored| {
        // One that cannot be read is the problem of its broker.
        if let (ZnodePath::Broker(id), Ok(other)) =
            (znode, ZkBrokerRegistration::parse(&stored.data))
        {
            others.push((*id, other));
        }
    })
    .await?;
    for (other, theirs) in &others {
        if !has_listener(theirs, listener) {
            return Err(BrokerRegistrationError::OtherListener {
                other: *other,
                listener: listener.to_owned(),
            });
        }
        let is_same = |own: &&AdvertisedEndpoint| {
            let mut theirs = theirs.endpoints.iter();
            theirs.any(|it| (&it.host, it.port) == (&own.host, own.port))
        };
        if let Some(same) = registration.endpoints.iter().find(is_same) {
            return Err(BrokerRegistrationError::SameAddress {
                other: *other,
                address: format!("{}:{}", same.host, same.port),
            });
        }
    }
    if let Some(missing) = common_listeners(&others).find(|it| !has_listener(registration, it)) {
        let listener = missing.to_owned();
        return Err(BrokerRegistrationError::MissingListener { listener });
    }
    let configured = registration.rack.clone();
    let theirs = others.iter().map(|(_, it)| it.rack.as_deref());
    registration.rack = fitting_rack(configured.as_deref(), configured.as_deref(), theirs)?;
    Ok(())
}

/// The rack to register beside brokers with the racks `theirs`: the configured one if they all have one, and
/// none if they have none. Otherwise it stays as it is, since a change looks like a restart of the broker.
pub fn fitting_rack<'a>(
    configured: Option<&str>,
    registered: Option<&str>,
    theirs: impl Iterator<Item = Option<&'a str>>,
) -> Result<Option<String>, BrokerRegistrationError> {
    let (with, without): (Vec<_>, Vec<_>) = theirs.partition(Option::is_some);
    let fitting = match (with.is_empty(), without.is_empty()) {
        (true, false) => None,
        (false, true) if configured.is_none() => return Err(BrokerRegistrationError::NoRack),
        (false, true) => configured,
        _ => registered,
    };
    if let (Some(rack), None) = (registered, fitting) {
        tracing::warn!(
            rack,
            "not registering broker.rack, since the other brokers of the cluster have none: Kafka \
             creates no topics while only some have one"
        );
    }
    Ok(fitting.map(str::to_owned))
}

/// Replaces this broker's registration by one with a new epoch: the controller takes a changed rack only from
/// a broker that has just registered.
pub async fn replace(
    zookeeper: &dyn ZooKeeperClient,
    id: BrokerId,
    registration: &ZkBrokerRegistration,
) -> ZkResult<BrokerEpoch> {
    let mut steps = vec![ZkWriteOp::Delete(ZnodePath::Broker(id))];
    steps.extend(creation(id, registration));
    let replaced = zookeeper.write(steps).await?;
    Ok(BrokerEpoch(replaced[0].created_by))
}

/// Creating a znode does not always return the transaction, but replacing it does.
fn creation(id: BrokerId, registration: &ZkBrokerRegistration) -> [ZkWriteOp; 2] {
    let znode = ZnodePath::Broker(id);
    let create = ZkWriteOp::Create {
        znode: znode.clone(),
        data: Vec::new(),
        lifetime: ZnodeCreateMode::Ephemeral,
    };
    let replace = ZkWriteOp::put(znode, registration.to_bytes(), Some(0));
    [create, replace]
}

fn has_listener(broker: &ZkBrokerRegistration, name: &str) -> bool {
    broker.endpoints.iter().any(|it| it.name == name)
}

/// The names of the listeners that all of these brokers have.
fn common_listeners(brokers: &[(BrokerId, ZkBrokerRegistration)]) -> impl Iterator<Item = &str> {
    let first = brokers.first().into_iter();
    let names = first.flat_map(|(_, broker)| broker.endpoints.iter().map(|it| &*it.name));
    names.filter(move |name| brokers.iter().all(|(_, it)| has_listener(it, name)))
}

/// Registers the node, and returns its epoch. `former` is the session with which this process was
/// registered before. Waits up to `registration_timeout` for the registration of an earlier process to end.
pub async fn register(
    zookeeper: &dyn ZooKeeperClient,
    id: BrokerId,
    registration: &ZkBrokerRegistration,
    former: Option<ZkSessionId>,
    registration_timeout: Duration,
) -> Result<BrokerEpoch, BrokerRegistrationError> {
    let znode = ZnodePath::Broker(id);
    let began = ring::timer::now();
    let mut has_waited = false;
    loop {
        match zookeeper.write(creation(id, registration).into()).await {
            Ok(replaced) => return Ok(BrokerEpoch(replaced[0].created_by)),
            Err(error) => match error.rejected() {
                Some(ZkRejectionReason::Exists) => {}
                Some(_) => return Err(error.into()),
                None => {
                    ring::timer::sleep(RETRY_AFTER).await;
                    continue;
                }
            },
        }
        let Ok((Some(found), deleted)) = zookeeper.watch(&znode).await else {
            ring::timer::sleep(RETRY_AFTER).await; // Deleted by now, or ZooKeeper is away.
            continue;
        };
        if found.owner == Some(zookeeper.session()) {
            return Ok(BrokerEpoch(found.created_by)); // The response was lost.
        }
        if found.owner.is_some() && found.owner == former {
            // It is this process's own, whose session has expired. Whatever the outcome, it is read
            // again.
            let delete = ZkWriteOp::Delete(znode.clone());
            let _ = zookeeper.write(vec![delete]).await;
            continue;
        }
        let waited = began.elapsed();
        if waited >= registration_timeout {
            return Err(taken(id, &found, waited));
        }
        if !has_waited {
            has_waited = true;
            tracing::info!(
                broker = id.0,
                registered = addresses(&found),
                wait_max_s = registration_timeout.as_secs(),
                "waiting for ZooKeeper to remove the registration of an earlier process, which did \
                 not shut down: it exists until that process's session expires"
            );
        }
        // The loop looks again in any case.
        let _ = ring::timer::timeout(registration_timeout - waited, deleted).await;
    }
}

/// Waits up to `registration_timeout` until no process is registered with the id.
pub async fn wait_until_free(
    zookeeper: &dyn ZooKeeperClient,
    id: BrokerId,
    registration_timeout: Duration,
) -> Result<(), BrokerRegistrationError> {
    let began = ring::timer::now();
    while let (Some(found), changed) = zookeeper.watch(&ZnodePath::Broker(id)).await? {
        tracing::info!(
            broker = id.0,
            registered = addresses(&found),
            "waiting for ZooKeeper to remove the registration of another process"
        );
        let left = registration_timeout.saturating_sub(began.elapsed());
        if ring::timer::timeout(left, changed).await.is_err() {
            return Err(taken(id, &found, began.elapsed()));
        }
    }
    Ok(())
}

fn taken(id: BrokerId, found: &VersionedZnode, waited: Duration) -> BrokerRegistrationError {
    BrokerRegistrationError::Taken {
        id,
        addresses: addresses(found),
        waited,
    }
}

fn addresses(found: &VersionedZnode) -> String {
    let Ok(registration) = ZkBrokerRegistration::parse(&found.data) else {
        return "with unknown addresses".to_owned();
    };
    let endpoints = registration.endpoints.iter();
    let addresses = endpoints.map(|it| format!("{}:{}", it.host, it.port));
    addresses.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use protocol::ids::TimestampMs;
    use zookeeper::in_memory::InMemoryZooKeeper;

    use super::*;

    const ID: BrokerId = BrokerId(7);
    const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(60);

    fn registration(port: u16, rack: Option<&str>) -> ZkBrokerRegistration {
        ZkBrokerRegistration {
            endpoints: vec![AdvertisedEndpoint {
                name: "PLAINTEXT".into(),
                host: "h".into(),
                port,
                security_protocol: 0,
            }],
            rack: rack.map(str::to_owned),
            features: Vec::new(),
            jmx_port: -1,
            registered_at: TimestampMs(0),
            logs: Default::default(),
            adoptable_logs: None,
            has_fast_fail_over: false,
        }
    }

    fn run<T>(future: impl Future<Output = T>) -> T {
        let mut runtime = ring::Runtime::new(ring::RuntimeOptions::default()).unwrap();
        runtime.block_on(future)
    }

    /// Registers broker 7, which was registered with `former` before.
    async fn register_again(
        zookeeper: &InMemoryZooKeeper,
        former: Option<ZkSessionId>,
        registration_timeout: Duration,
    ) -> Result<BrokerEpoch, BrokerRegistrationError> {
        register(
            zookeeper,
            ID,
            &registration(1, None),
            former,
            registration_timeout,
        )
        .await
    }

    #[test]
    fn each_registration_has_a_higher_epoch() {
        run(async {
            let zookeeper = InMemoryZooKeeper::new();
            let first = register_again(&zookeeper, None, REGISTRATION_TIMEOUT)
                .await
                .unwrap();
            let again = register_again(&zookeeper, None, REGISTRATION_TIMEOUT)
                .await
                .unwrap();
            assert_eq!(first, again, "the response to the first request was lost");
            let former = Some(zookeeper.session());
            zookeeper.begin_session();
            let next = register_again(&zookeeper, former, REGISTRATION_TIMEOUT)
                .await
                .unwrap();
            assert!(next > first);
            let stored = zookeeper
                .read(&ZnodePath::Broker(ID))
                .await
                .unwrap()
                .unwrap();
            assert_eq!(
                ZkBrokerRegistration::parse(&stored.data),
                Ok(registration(1, None))
            );
        });
    }

    #[test]
    fn the_registration_of_an_earlier_process_is_waited_for() {
        run(async {
            let zookeeper = InMemoryZooKeeper::new();
            let first = register_again(&zookeeper, None, REGISTRATION_TIMEOUT)
                .await
                .unwrap();
            let former = zookeeper.session();
            zookeeper.begin_session();
            let taken = register_again(&zookeeper, None, Duration::ZERO).await;
            let text = taken.unwrap_err().to_string();
            assert!(text.contains("another process (h:1)"), "{text}");
            let ending = zookeeper.clone();
            ring::spawn(async move {
                ring::yield_now().await;
                ending.expire(former);
            });
            let next = register_again(&zookeeper, None, REGISTRATION_TIMEOUT)
                .await
                .unwrap();
            assert!(next > first);
        });
    }

    #[test]
    fn a_rack_is_registered_if_the_others_have_one() {
        run(async {
            let zookeeper = InMemoryZooKeeper::new();
            let fit = async |port, rack| {
                let mut own = registration(port, rack);
                let result = super::fit(&zookeeper, ID, "PLAINTEXT", &mut own).await;
                result.map(|()| own.rack).map_err(|error| error.to_string())
            };
            assert_eq!(fit(1, Some("a")).await, Ok(Some("a".into())), "the first");
            let other = BrokerId(1);
            let theirs = registration(9, None);
            let registration_timeout = REGISTRATION_TIMEOUT;
            register(&zookeeper, other, &theirs, None, registration_timeout)
                .await
                .unwrap();
            assert_eq!(fit(1, Some("a")).await, Ok(None));
            assert_eq!(fit(1, None).await, Ok(None));
            let same = fit(9, None).await.unwrap_err();
            assert!(same.contains("broker 1 is registered with the address h:9"));
            let mut own = registration(1, None);
            let other_name = super::fit(&zookeeper, ID, "INTERNAL", &mut own).await;
            let text = other_name.unwrap_err().to_string();
            assert!(text.contains("broker 1 has no listener INTERNAL"), "{text}");
            zookeeper.expire(zookeeper.session());
            let theirs = registration(9, Some("b"));
            register(&zookeeper, other, &theirs, None, registration_timeout)
                .await
                .unwrap();
            assert_eq!(fit(1, Some("a")).await, Ok(Some("a".into())));
            assert!(fit(1, None).await.unwrap_err().contains("set broker.rack"));
        });
    }
}
