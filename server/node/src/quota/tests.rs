//! Connections of several shards with the quotas of an image, on a clock that the tests advance.

use std::net::IpAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use config::QuotaWindowDurations;
use controller::quotas::{ClientQuotaAlteration, alter};
use controller::record::{MetadataRecord, PartitionRecord, TopicRecord};
use controller::topics::CommitOrValidate;
use controller::{ApiError, MetadataImage, MetadataRecordsAndResponse};
use protocol::api::ApiKey;
use protocol::error::ErrorCode;
use protocol::ids::Uuid;
use protocol::wire::WireEncoder;

use super::address_rates::PerIpConnectionRateLimiter;
use super::connection_throttle::{
    ConnectionThrottle, RequestAttributesForQuotas, THROTTLE_TIME_MAX,
};
use super::mutation_quota::ControllerMutationQuotaCharge;
use super::request_quotas::{FetchThrottleDecision, QuotasOfRequest};
use super::shard_quotas::ShardQuotas;

const SECOND: Duration = Duration::from_secs(1);
const WINDOWS: QuotaWindowDurations = QuotaWindowDurations {
    size: SECOND,
    burst: Duration::from_secs(10),
    mutation_burst: Duration::from_secs(11),
};
const MB: usize = 1_000_000;
const ANN: (&str, Option<&str>) = ("user", Some("ann"));

struct Shards {
    image: MetadataImage,
    shards: [Rc<ShardQuotas>; 3],
    begin: Instant,
}

struct QuotaClient {
    shard: Rc<ShardQuotas>,
    throttle: ConnectionThrottle,
    user: &'static str,
    id: &'static str,
}

impl Shards {
    fn with(whom: (&str, Option<&str>), key: &str, value: f64) -> Shards {
        let (image, buckets) = (MetadataImage::new("c"), Arc::default());
        let shared = Arc::new(image.clone());
        let shard = |_| Rc::new(ShardQuotas::new(Arc::clone(&buckets), WINDOWS, &shared));
        let mut shards = Shards {
            image,
            shards: [0, 1, 2].map(shard),
            begin: Instant::now(),
        };
        shards.set(whom, key, Some(value));
        shards
    }

    fn set(&mut self, (entity_type, name): (&str, Option<&str>), key: &str, value: Option<f64>) {
        let alteration = ClientQuotaAlteration {
            entity: vec![(entity_type.to_owned(), name.map(str::to_owned))],
            ops: vec![(key.to_owned(), value)],
        };
        let decision = alter(&self.image, &[alteration], CommitOrValidate::Commit).unwrap();
        assert_eq!(decision.outcome[0].1, Ok(()));
        for record in &decision.records {
            self.image.apply(record).unwrap();
        }
        let image = Arc::new(self.image.clone());
        self.shards.iter().for_each(|shard| shard.set_image(&image));
    }

    fn client(&self, shard: usize, user: &'static str, id: &'static str) -> QuotaClient {
        QuotaClient {
            shard: self.shards[shard].clone(),
            throttle: ConnectionThrottle::default(),
            user,
            id,
        }
    }
}

impl QuotaClient {
    fn begin(&self, (api, version): (ApiKey, i16), bytes: usize, now: Instant) -> QuotasOfRequest {
        let request = RequestAttributesForQuotas {
            user: self.user,
            client_id: self.id,
            api,
            version,
            bytes,
        };
        self.throttle.begin_at(&self.shard, &request, now)
    }

    /// Returns the throttle time.
    fn produce(&self, bytes: usize, now: Instant) -> i32 {
        respond(&self.begin((ApiKey::Produce, 9), bytes, now), 0, now)
    }

    /// Fetches batches of `bytes`. Returns the received bytes and the throttle time.
    fn fetch(&self, bytes: usize, now: Instant) -> (usize, i32) {
        let request = self.begin((ApiKey::Fetch, 12), 100, now);
        let received = match request.admit_fetch(|| bytes, now) {
            FetchThrottleDecision::Send => bytes,
            FetchThrottleDecision::Withhold => 0,
        };
        (received, respond(&request, 0, now))
    }

    /// Serves a request that occupies another shard for `time`. Returns the throttle time.
    fn occupy(&self, api: ApiKey, time: Duration, error: ErrorCode, now: Instant) -> i32 {
        let request = self.begin((api, 1), 100, now);
        let response = request.measure(&self.shard, || {
            self.shard
                .measured_time()
                .expect("it is measured")
                .add(time);
            respond(&request, error.code(), now)
        });
        assert!(self.shard.measured_time().is_none());
        response
    }

    fn held_until(&self, now: Instant) -> Option<Instant> {
        self.throttle.held_until(&self.shard, now)
    }
}

/// Returns the throttle time of a response with this error code.
fn respond(request: &QuotasOfRequest, error_code: i16, now: Instant) -> i32 {
    let mut response = WireEncoder::new();
    response.throttle_time_ms(0);
    response.error_code(error_code);
    request.complete_at(&mut response, now);
    i32::from_be_bytes(*response.finish().bytes.first_chunk().unwrap())
}

/// Lets each client send a request whenever it is not held, at most one a millisecond. Returns the bytes that
/// `request` reports for each from second 15 to 45.
fn saturate(
    clients: &[QuotaClient],
    begin: Instant,
    request: impl Fn(usize, Instant) -> usize,
) -> Vec<usize> {
    let mut bytes = vec![0; clients.len()];
    for ms in 0..45_000 {
        let now = begin + Duration::from_millis(ms);
        for (n, client) in clients.iter().enumerate() {
            if client.held_until(now).is_none() {
                bytes[n] += request(n, now) * usize::from(ms >= 15_000);
            }
        }
    }
    bytes
}

fn assert_within_2_percent(found: usize, expected: usize) {
    assert!(
        found.abs_diff(expected) <= expected / 50,
        "{found}, not {expected}"
    );
}

#[test]
fn producers_of_a_user_share_its_rate_over_all_shards() {
    let shards = Shards::with(ANN, "producer_byte_rate", 1e7);
    let clients = [(0, "a"), (1, "b"), (2, "c")].map(|(shard, id)| shards.client(shard, "ann", id));
    let bob = shards.client(0, "bob", "a");
    let bytes = saturate(&clients, shards.begin, |n, now| {
        clients[n].produce(MB, now);
        assert_eq!(bob.produce(100 * MB, now), 0);
        MB
    });
    for bytes in bytes {
        assert_within_2_percent(bytes, 100 * MB);
    }
}

#[test]
fn consumers_of_a_user_are_served_in_turn() {
    let shards = Shards::with(ANN, "consumer_byte_rate", 1e7);
    let clients = [0, 1, 2].map(|shard| shards.client(shard, "ann", "a"));
    let sizes = [MB / 10, MB / 2, 2 * MB];
    let bytes = saturate(&clients, shards.begin, |n, now| {
        let (received, throttle_time_ms) = clients[n].fetch(sizes[n], now);
        assert_eq!(received == 0, throttle_time_ms > 0);
        received
    });
    assert_within_2_percent(bytes.iter().sum(), 300 * MB);
    for (bytes, size) in bytes.into_iter().zip(sizes) {
        assert!(bytes / size >= 100, "{bytes} bytes in fetches of {size}");
    }
}

#[test]
fn a_batch_larger_than_the_burst_is_fetched_after_its_delay() {
    let shards = Shards::with(ANN, "consumer_byte_rate", 1000.0);
    let (client, now) = (shards.client(0, "ann", "a"), shards.begin);
    let bytes_max = || client.begin((ApiKey::Fetch, 12), 1, now).fetch_bytes_max();
    assert_eq!(bytes_max(), 10_000);
    assert_eq!(client.fetch(40_000, now), (0, 30_000));
    assert_eq!(bytes_max(), 40_000);
    let (other, due) = (shards.client(1, "ann", "a"), now + 30 * SECOND);
    assert_eq!(other.fetch(1, now).0, 0);
    let reserved = other.begin((ApiKey::Fetch, 12), 1, now).fetch_bytes_max();
    assert_eq!(reserved, 10_000, "too much is reserved already");
    assert_eq!(client.held_until(now), Some(due));
    assert_eq!(client.fetch(40_000, due), (40_000, 0));
}

#[test]
fn followers_have_no_consumer_quota() {
    let shards = Shards::with(ANN, "consumer_byte_rate", 1.0);
    let (client, now) = (shards.client(0, "ann", "a"), shards.begin);
    let request = client.begin((ApiKey::Fetch, 12), 1, now);
    request.exempt_follower();
    assert_eq!(request.fetch_bytes_max(), usize::MAX);
    assert_eq!(request.admit_fetch(|| MB, now), FetchThrottleDecision::Send);
    assert_eq!(respond(&request, 0, now), 0);
}

#[test]
fn a_connection_counts_for_the_client_of_each_request() {
    let shards = Shards::with(("client-id", None), "producer_byte_rate", 1000.0);
    let (mut client, now) = (shards.client(0, "ann", "a"), shards.begin);
    assert_eq!(client.produce(11_000, now), 1000);
    client.id = "b";
    assert_eq!(client.produce(10_000, now), 0);
    (client.user, client.id) = ("bob", "a");
    assert_eq!(client.produce(1000, now), 2000);
}

#[test]
fn a_hold_ends_when_its_quota_is_raised_or_removed() {
    for (value, ends) in [(Some(2.0), false), (Some(1e6), true), (None, true)] {
        let mut shards = Shards::with(ANN, "producer_byte_rate", 5.0);
        let (client, now) = (shards.client(0, "ann", "a"), shards.begin);
        assert_eq!(client.produce(MB, now), 600_000);
        shards.set(("user", Some("bob")), "producer_byte_rate", Some(1e9));
        assert_eq!(client.held_until(now), Some(now + THROTTLE_TIME_MAX));
        shards.set(ANN, "producer_byte_rate", value);
        assert_eq!(client.held_until(now).is_none(), ends);
        assert_eq!(client.produce(1000, now) == 0, ends);
    }
}

#[test]
fn request_time_delays_by_at_most_a_window() {
    let shards = Shards::with(ANN, "request_percentage", 10_000.0);
    let (client, now) = (shards.client(0, "ann", "a"), shards.begin);
    let occupy = |seconds| client.occupy(ApiKey::Heartbeat, seconds * SECOND, ErrorCode::None, now);
    assert_eq!(occupy(600_u32), 0);
    assert!(!client.throttle.is_serial());
    assert_eq!(occupy(0), 0);
    assert!(client.throttle.is_serial(), "more than half is used");
    assert!((500..1000).contains(&occupy(450)));
    assert_eq!(occupy(500), 1000);
    assert_eq!(client.held_until(now), Some(now + SECOND));
}

#[test]
fn the_time_before_a_nested_measurement_counts() {
    // This allows 0.1 ms in ten seconds.
    let shards = Shards::with(ANN, "request_percentage", 0.001);
    let (client, now) = (shards.client(0, "ann", "a"), shards.begin);
    let request = client.begin((ApiKey::Heartbeat, 1), 100, now);
    let throttle_ms = request.measure(&client.shard, || {
        let began = Instant::now();
        while began.elapsed() < Duration::from_millis(1) {
            std::hint::spin_loop();
        }
        request.measure(&client.shard, || respond(&request, 0, now))
    });
    assert_eq!(throttle_ms, 1000);
}

#[test]
fn requests_of_brokers_count_only_if_they_are_refused() {
    let shards = Shards::with(ANN, "request_percentage", 100.0);
    let (client, now) = (shards.client(0, "ann", "a"), shards.begin);
    let occupy = |api, seconds: u32, error| client.occupy(api, seconds * SECOND, error, now);
    assert_eq!(occupy(ApiKey::LeaderAndIsr, 99, ErrorCode::None), 0);
    assert_eq!(
        occupy(ApiKey::WriteTxnMarkers, 99, ErrorCode::NotLeaderOrFollower),
        0
    );
    assert_eq!(occupy(ApiKey::Heartbeat, 0, ErrorCode::None), 0);
    let refused = ErrorCode::ClusterAuthorizationFailed;
    assert_eq!(occupy(ApiKey::LeaderAndIsr, 99, refused), 1000);
}

/// Decides on new topics with these numbers of partitions. Returns which are accepted.
fn create(
    counter: &ControllerMutationQuotaCharge,
    partitions: &[usize],
    now: Instant,
) -> Vec<bool> {
    let mut decision: MetadataRecordsAndResponse<Vec<(String, Result<(), ApiError>)>> =
        MetadataRecordsAndResponse {
            records: Vec::new(),
            outcome: Vec::new(),
        };
    for (n, count) in (1..).zip(partitions) {
        let (name, topic_id) = (format!("t{n}"), Uuid([n; 16]));
        decision.outcome.push((name.clone(), Ok(())));
        let name = name.into();
        let topic = MetadataRecord::Topic(TopicRecord { name, topic_id });
        let partition = MetadataRecord::Partition(PartitionRecord {
            topic_id,
            ..Default::default()
        });
        decision.records.push(topic);
        decision.records.extend(vec![partition; *count]);
    }
    counter.limit(&MetadataImage::new("c"), &mut decision, now);
    decision.outcome.iter().map(|it| it.1.is_ok()).collect()
}

#[test]
fn strict_requests_are_refused_once_the_mutations_are_used() {
    let shards = Shards::with(ANN, "controller_mutation_rate", 2.0);
    let (client, now) = (shards.client(0, "ann", "a"), shards.begin);
    let request = |version, partitions: &[usize], now| {
        let request = client.begin((ApiKey::CreateTopics, version), 1, now);
        let counter = request.mutations().unwrap();
        // As after a concurrent change of the metadata.
        create(&counter, partitions, now);
        (create(&counter, partitions, now), respond(&request, 0, now))
    };
    assert_eq!(request(6, &[22, 8], now), (vec![true, true], 0));
    assert_eq!(request(6, &[1], now), (vec![false], 4000));
    let later = now + 4 * SECOND;
    assert_eq!(request(6, &[2, 1], later), (vec![true, false], 1000));
    assert_eq!(request(5, &[200, 2], later), (vec![true, true], 102_000));
    assert!(
        client
            .begin((ApiKey::Fetch, 12), 1, now)
            .mutations()
            .is_none()
    );
}

#[test]
fn each_address_has_its_rate_of_connections() {
    let key = "connection_creation_rate";
    let mut shards = Shards::with(("ip", None), key, 1.0);
    shards.set(("ip", Some("0:0:0:0:0:0:0:1")), key, Some(4.0));
    shards.set(("ip", Some("127.0.0.3")), key, Some(2.0));
    let (rates, now) = (
        PerIpConnectionRateLimiter::new(WINDOWS, &shards.image),
        shards.begin,
    );
    let admit = |address: &str, now| rates.admit(address.parse::<IpAddr>().unwrap(), now);
    let admitted = |address, now| (0..100).filter(|_| admit(address, now).is_ok()).count();
    assert_eq!(admitted("127.0.0.1", now), 10);
    assert_eq!(admitted("127.0.0.2", now), 10);
    assert_eq!(admitted("::ffff:127.0.0.3", now), 20);
    assert_eq!(admitted("::1", now), 40);
    assert_eq!(admit("::1", now), Err(SECOND / 4));
    assert_eq!(admitted("::1", now + SECOND), 4, "refusals do not count");
    shards.set(("ip", None), key, None);
    rates.set_image(&shards.image);
    assert_eq!(admitted("127.0.0.1", now), 100);
}
