//! Checks decisions about topics against the errors and messages of a Kafka 3.9 controller.

use protocol::error::ErrorCode;
use protocol::ids::{BrokerId, PartitionIndex, Uuid};

use super::create::{NewTopic, create};
use super::create_partitions::{PartitionIncrease, grow};
use super::delete::{TopicToDelete, delete};
use super::{CommitOrValidate, RECORDS_PER_REQUEST_MAX, internal};
use crate::config_source::ConfigSource;
use crate::image::MetadataImage;
use crate::testing::{apply, counted, image_with, topic, with_defaults};

type Rejected = Option<(ErrorCode, String)>;

fn create_one(image: &mut MetadataImage, topic: &NewTopic) -> Rejected {
    let created = with_defaults(|defaults| {
        create(
            image,
            defaults,
            std::slice::from_ref(topic),
            CommitOrValidate::Commit,
            &mut counted(),
        )
    });
    match created {
        Err(rejection) => Some((rejection.code, rejection.message.unwrap_or_default())),
        Ok(decision) => {
            apply(image, &decision.records);
            let rejection = decision.outcome.into_iter().next()?.1.err()?;
            assert!(decision.records.is_empty());
            Some((rejection.code, rejection.message.unwrap_or_default()))
        }
    }
}

fn rejected(code: ErrorCode, message: &str) -> Rejected {
    Some((code, message.into()))
}

fn with_config(name: &str, value: Option<&str>) -> NewTopic {
    let configs = vec![(name.to_owned(), value.map(str::to_owned))];
    NewTopic {
        configs,
        ..topic("t", 1, 1)
    }
}

fn assigned(assignments: &[(i32, &[i32])]) -> NewTopic {
    let owned = assignments
        .iter()
        .map(|(index, brokers)| (*index, brokers.iter().copied().map(BrokerId).collect()));
    NewTopic {
        assignments: owned.collect(),
        ..NewTopic::with_defaults("t")
    }
}

#[test]
fn topics_are_created_with_defaults() {
    let mut image = image_with(1);
    assert_eq!(create_one(&mut image, &NewTopic::with_defaults("t")), None);
    let created = image.topic("t").unwrap();
    assert_eq!(created.partitions.len(), 2);
    let partition = created.partition(PartitionIndex(0)).unwrap();
    assert_eq!(partition.leader, Some(BrokerId(0)));
    assert_eq!(partition.directories, [Uuid([7; 16])]);
    assert_eq!(image.topic_by_id(created.id).unwrap().name, created.name);
}

#[test]
fn created_topics_are_returned_with_all_configs() {
    let mut image = image_with(1);
    let wanted = with_config("retention.ms", Some("5"));
    let decision = with_defaults(|defaults| {
        create(
            &image,
            defaults,
            &[wanted],
            CommitOrValidate::Commit,
            &mut counted(),
        )
        .unwrap()
    });
    apply(&mut image, &decision.records);
    let created = decision.outcome[0].1.as_ref().unwrap();
    let retention = created
        .configs
        .iter()
        .find(|each| each.name == "retention.ms")
        .unwrap();
    assert_eq!(retention.value.as_deref(), Some("5"));
    assert_eq!(retention.source, ConfigSource::Topic);
    assert_eq!(image.topic_overrides("t")["retention.ms"], "5");
}

#[test]
fn validation_returns_no_records() {
    let image = image_with(1);
    let decision = with_defaults(|defaults| {
        create(
            &image,
            defaults,
            &[topic("t", 1, 1)],
            CommitOrValidate::ValidateOnly,
            &mut counted(),
        )
        .unwrap()
    });
    assert!(decision.records.is_empty() && decision.outcome[0].1.is_ok());
}

#[test]
fn invalid_topics_are_refused() {
    let mut image = image_with(2);
    assert_eq!(create_one(&mut image, &topic("a.b", 1, 1)), None);
    let cases = [
        (
            topic("a.b", 1, 1),
            rejected(ErrorCode::TopicAlreadyExists, "Topic 'a.b' already exists."),
        ),
        (
            topic("a_b", 1, 1),
            rejected(
                ErrorCode::InvalidTopicException,
                "Topic 'a_b' collides with existing topic: a.b",
            ),
        ),
        (
            topic("a b", 1, 1),
            rejected(
                ErrorCode::InvalidTopicException,
                "Topic name is invalid: 'a b' contains one or more characters other than \
                 ASCII alphanumerics, '.', '_' and '-'",
            ),
        ),
        (
            topic("__cluster_metadata", 1, 1),
            rejected(
                ErrorCode::InvalidRequest,
                "Creation of internal topic __cluster_metadata is prohibited.",
            ),
        ),
        (
            topic("t", 0, 1),
            rejected(
                ErrorCode::InvalidPartitions,
                "Number of partitions was set to an invalid non-positive value.",
            ),
        ),
        (
            topic("t", 1, 0),
            rejected(
                ErrorCode::InvalidReplicationFactor,
                "Replication factor must be larger than 0, or -1 to use the default value.",
            ),
        ),
        (
            topic("t", 1, 3),
            rejected(
                ErrorCode::InvalidReplicationFactor,
                "Unable to replicate the partition 3 time(s): The target replication factor of \
                 3 cannot be reached because only 2 broker(s) are registered.",
            ),
        ),
        (
            topic("t", i32::MAX, 1),
            rejected(
                ErrorCode::PolicyViolation,
                "Excessively large number of partitions per request.",
            ),
        ),
        (
            with_config("segment.bytes", Some("x")),
            rejected(
                ErrorCode::InvalidConfig,
                "Invalid value x for configuration segment.bytes: Not a number of type INT",
            ),
        ),
        (
            with_config("segment.bytes", None),
            rejected(
                ErrorCode::InvalidConfig,
                "Null value not supported for topic configs: segment.bytes",
            ),
        ),
        (
            with_config("nonsense", Some("x")),
            rejected(
                ErrorCode::InvalidConfig,
                "Unknown topic config name: nonsense",
            ),
        ),
    ];
    for (wanted, expected) in cases {
        assert_eq!(create_one(&mut image, &wanted), expected);
    }
}

#[test]
fn invalid_assignments_are_refused() {
    let mut image = image_with(2);
    let replicas = |text: &str| rejected(ErrorCode::InvalidReplicaAssignment, text);
    let cases = [
        (
            NewTopic {
                partitions: 1,
                ..assigned(&[(0, &[0])])
            },
            rejected(
                ErrorCode::InvalidRequest,
                "A manual partition assignment was specified, but numPartitions was not set to -1.",
            ),
        ),
        (
            NewTopic {
                replication_factor: 1,
                ..assigned(&[(0, &[0])])
            },
            rejected(
                ErrorCode::InvalidRequest,
                "A manual partition assignment was specified, but replication factor was not \
                 set to -1.",
            ),
        ),
        (
            assigned(&[(0, &[])]),
            replicas("The manual partition assignment includes an empty replica list."),
        ),
        (
            assigned(&[(0, &[5])]),
            replicas(
                "The manual partition assignment includes broker 5, but no such broker is \
                 registered.",
            ),
        ),
        (
            assigned(&[(0, &[1, 1])]),
            replicas("The manual partition assignment includes the broker 1 more than once."),
        ),
        (
            assigned(&[(0, &[0, 1]), (1, &[0])]),
            replicas(
                "The manual partition assignment includes a partition with 1 replica(s), but \
                 this is not consistent with previous partitions, which have 2 replica(s).",
            ),
        ),
        (
            assigned(&[(0, &[0]), (0, &[1])]),
            replicas("Found multiple manual partition assignments for partition 0"),
        ),
        (
            assigned(&[(0, &[0]), (2, &[1])]),
            replicas("partitions should be a consecutive 0-based integer sequence"),
        ),
        (assigned(&[(1, &[0, 1]), (0, &[1, 0])]), None),
    ];
    for (wanted, expected) in cases {
        assert_eq!(create_one(&mut image, &wanted), expected);
    }
    let created = image.topic("t").unwrap();
    assert_eq!(
        created.partition(PartitionIndex(0)).unwrap().leader,
        Some(BrokerId(1))
    );
}

#[test]
fn duplicate_names_are_refused_after_other_topics() {
    let image = image_with(1);
    let wanted = [topic("t", 1, 1), topic("u", 1, 1), topic("t", 1, 1)];
    let decision = with_defaults(|defaults| {
        create(
            &image,
            defaults,
            &wanted,
            CommitOrValidate::Commit,
            &mut counted(),
        )
        .unwrap()
    });
    assert_eq!(decision.outcome.len(), 2);
    assert_eq!(
        (&*decision.outcome[0].0, decision.outcome[0].1.is_ok()),
        ("u", true)
    );
    let rejection = decision.outcome[1].1.as_ref().unwrap_err();
    assert_eq!(rejection.message.as_deref(), Some("Duplicate topic name."));
}

#[test]
fn topics_are_deleted_by_name_and_by_id() {
    let mut image = image_with(1);
    for name in ["a", "b", "c"] {
        assert_eq!(create_one(&mut image, &topic(name, 1, 1)), None);
        let id = image.topic(name).unwrap().id;
        assert!(!id.is_zero());
        if name != "c" {
            let decision = delete(&image, &[TopicToDelete { name: None, id }]);
            apply(&mut image, &decision.records);
            assert!(image.topic(name).is_none() && image.topic_by_id(id).is_none());
        }
    }
    let c = image.topic("c").unwrap().id;
    let by_name = |name: &str| TopicToDelete {
        name: Some(name.into()),
        id: Uuid::ZERO,
    };
    let responses = |wanted: &[TopicToDelete]| -> Vec<(ErrorCode, Option<String>)> {
        let decision = delete(&image, wanted);
        let code = |each: super::delete::TopicDeletionResult| match each.result {
            Ok(()) => (ErrorCode::None, None),
            Err(rejection) => (rejection.code, rejection.message),
        };
        decision.outcome.into_iter().map(code).collect()
    };
    let invalid = |text: &str| (ErrorCode::InvalidRequest, Some(text.to_owned()));
    assert_eq!(
        responses(&[by_name("c"), by_name("c")]),
        [invalid("Duplicate topic name.")]
    );
    assert_eq!(
        responses(&[by_name("a")])[0].0,
        ErrorCode::UnknownTopicOrPartition
    );
    let unknown = TopicToDelete {
        name: None,
        id: Uuid([9; 16]),
    };
    assert_eq!(responses(&[unknown])[0].0, ErrorCode::UnknownTopicId);
    let nothing = TopicToDelete {
        name: None,
        id: Uuid::ZERO,
    };
    assert_eq!(
        responses(&[nothing]),
        [invalid("Neither topic name nor id were specified.")]
    );
    let both = TopicToDelete {
        name: Some("c".into()),
        id: c,
    };
    assert_eq!(
        responses(&[both]),
        [invalid("You may not specify both topic name and topic id.")]
    );
    let by_id = TopicToDelete { name: None, id: c };
    assert_eq!(
        responses(&[by_id, by_name("c")]),
        [invalid(
            "The provided topic name maps to an ID that was already supplied."
        )]
    );
}

fn grow_one(image: &mut MetadataImage, count: i32, assignments: Option<&[&[i32]]>) -> Rejected {
    let assignments = assignments.map(|given| {
        given
            .iter()
            .map(|replicas| replicas.iter().copied().map(BrokerId).collect())
            .collect()
    });
    let increase = PartitionIncrease {
        name: "t".into(),
        count,
        assignments,
    };
    match grow(image, &[increase], CommitOrValidate::Commit, &mut counted()) {
        Err(rejection) => Some((rejection.code, rejection.message.unwrap_or_default())),
        Ok(decision) => {
            apply(image, &decision.records);
            let rejection = decision.outcome.into_iter().next()?.1.err()?;
            Some((rejection.code, rejection.message.unwrap_or_default()))
        }
    }
}

/// The total partition count, the replicas of the new partitions, and the expected error.
type Case<'a> = (i32, Option<&'a [&'a [i32]]>, Rejected);

#[test]
fn partitions_are_added() {
    let mut image = image_with(2);
    assert_eq!(
        grow_one(&mut image, 2, None),
        rejected(ErrorCode::UnknownTopicOrPartition, "")
    );
    assert_eq!(create_one(&mut image, &topic("t", 2, 1)), None);
    let cases: [Case<'_>; 6] = [
        (
            2,
            None,
            rejected(
                ErrorCode::InvalidPartitions,
                "Topic already has 2 partition(s).",
            ),
        ),
        (
            1,
            None,
            rejected(
                ErrorCode::InvalidPartitions,
                "The topic t currently has 2 partition(s); 1 would not be an increase.",
            ),
        ),
        (
            -1,
            None,
            rejected(
                ErrorCode::InvalidPartitions,
                "The topic t currently has 2 partition(s); -1 would not be an increase.",
            ),
        ),
        (
            4,
            Some(&[&[0]]),
            rejected(
                ErrorCode::InvalidReplicaAssignment,
                "Attempted to add 2 additional partition(s), but only 1 assignment(s) were \
                 specified.",
            ),
        ),
        (
            i32::MAX,
            None,
            rejected(
                ErrorCode::PolicyViolation,
                "Unable to perform excessively large batch operation.",
            ),
        ),
        (4, Some(&[&[1], &[0]]), None),
    ];
    for (count, assignments, expected) in cases {
        assert_eq!(grow_one(&mut image, count, assignments), expected);
    }
    let created = image.topic("t").unwrap();
    assert_eq!(created.partitions.len(), 4);
    assert_eq!(
        created.partition(PartitionIndex(2)).unwrap().leader,
        Some(BrokerId(1))
    );
    const _: () = assert!(RECORDS_PER_REQUEST_MAX < i32::MAX as usize);
}

#[test]
fn internal_topics_have_their_own_settings() {
    let settings = internal::InternalTopicSettings {
        offsets_partitions: 50,
        offsets_replication_factor: 1,
        offsets_segment_bytes: 100,
        transaction_partitions: 5,
        transaction_replication_factor: 1,
        transaction_segment_bytes: 100,
        transaction_min_isr: 1,
        remote_log: None,
        share: Default::default(),
    };
    let mut image = image_with(1);
    for name in ["__consumer_offsets", "__transaction_state", "t"] {
        assert_eq!(
            create_one(&mut image, &internal::new_topic(name, &settings)),
            None
        );
    }
    assert_eq!(
        image.topic("__consumer_offsets").unwrap().partitions.len(),
        50
    );
    assert_eq!(
        image.topic_overrides("__transaction_state")["cleanup.policy"],
        "compact"
    );
    assert!(image.topic_overrides("t").is_empty());
}
