//! Rules that brokers of a schedule may lack. Each of them prevents a loss that Kafka had, or would have.

/// The rule that is missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A write with acks=all is acknowledged once it is committed.
    AcknowledgesUnreplicated,
    /// A follower cuts its log where the epochs differ, not at its high watermark (KIP-101).
    TruncatesToHighWatermark,
    /// The log knows where an epoch begins before there are records of it (KAFKA-6361, KAFKA-7415).
    HidesEpochStart,
    /// A leader only serves followers of its own epoch (KAFKA-7395).
    ServesOtherEpochs,
    /// Replicas join that have all records from before the leader's epoch (KAFKA-7128).
    AdmitsBelowEpochStart,
    /// Replicas join after they have deleted what the leader has deleted.
    AdmitsBeforeDeletion,
    /// A follower begins again in every epoch, even if the leader is the same (KAFKA-7164).
    KeepsFetchingFromSameLeader,
    /// Responses from an earlier epoch are ignored (KAFKA-7786).
    UsesResponsesOfOtherEpochs,
    /// Requests that the controller sent to an earlier process are rejected (KAFKA-7235).
    ObeysRequestsToEarlierProcess,
    /// A replica is not stopped by an earlier epoch (KAFKA-9539).
    StopsInLaterEpoch,
    /// A replica counts as in sync until the controller has removed it (KIP-497).
    ShrinksBeforeResponse,
    /// A proposed replica counts as in sync until the controller has rejected it (KIP-497).
    ForgetsProposal,
    /// A response to a proposal that a newer state ended changes nothing (KAFKA-12686).
    AppliesLateResponse,
    /// A proposal is repeated unchanged, so that the controller recognizes it (KAFKA-14144).
    ReordersProposal,
    /// After a rejected replica another one may join at once (KAFKA-13916, KAFKA-14140).
    WaitsAfterRejection,
    /// A fetch after other records says nothing about what the follower has (KAFKA-13141).
    CountsDivergingFetch,
    /// The high watermark in a response does not apply to records that the follower has to remove
    /// (KAFKA-14704).
    CommitsBeforeTruncation,
    /// Records of a later epoch than that of the fetch are dropped (KAFKA-18723).
    AppendsLaterEpochs,
    /// A leader does not send what replaced the records of a response.
    SendsReplacedRecords,
    /// Consumers read up to the high watermark that was taken first (KAFKA-9807, KAFKA-9835).
    ReadsUncommitted,
    /// Nothing is committed while fewer than `min.insync.replicas` are in sync (KAFKA-15583).
    CommitsBelowMinInsync,
    /// A controller that knows less than the leader has been replaced (KAFKA-14154).
    TrustsEarlierController,
    /// The followers are replaced in one step (KAFKA-10301).
    RemovesFollowersFirst,
    /// A replica joins under the registration under which it caught up (KIP-903).
    IgnoresRegistrations,
    /// A leader whose replica is deleted unloads its coordinators (KAFKA-9235).
    CoordinatesAfterDeletion,
    /// A log is offline from its first failed write on (KAFKA-10778).
    AppendsAfterFailedWrite,
    /// A partition that fails leaves the fetch session, and the others stay (KIP-461).
    EndsFetcherAtError,
    /// A broker stays out of a ZooKeeper that has a lower change count than it knows. Only with chiplog's controller.
    TrustsOlderZooKeeper,
}

impl Fault {
    pub const ALL: [Fault; 27] = [
        Fault::AcknowledgesUnreplicated,
        Fault::TruncatesToHighWatermark,
        Fault::HidesEpochStart,
        Fault::ServesOtherEpochs,
        Fault::AdmitsBelowEpochStart,
        Fault::AdmitsBeforeDeletion,
        Fault::KeepsFetchingFromSameLeader,
        Fault::UsesResponsesOfOtherEpochs,
        Fault::ObeysRequestsToEarlierProcess,
        Fault::StopsInLaterEpoch,
        Fault::ShrinksBeforeResponse,
        Fault::ForgetsProposal,
        Fault::AppliesLateResponse,
        Fault::ReordersProposal,
        Fault::WaitsAfterRejection,
        Fault::CountsDivergingFetch,
        Fault::CommitsBeforeTruncation,
        Fault::AppendsLaterEpochs,
        Fault::SendsReplacedRecords,
        Fault::ReadsUncommitted,
        Fault::CommitsBelowMinInsync,
        Fault::TrustsEarlierController,
        Fault::RemovesFollowersFirst,
        Fault::IgnoresRegistrations,
        Fault::CoordinatesAfterDeletion,
        Fault::AppendsAfterFailedWrite,
        Fault::EndsFetcherAtError,
    ];

    /// Among how many random schedules there is one that fails without the rule. None if only its named schedule
    /// is known.
    pub fn seeds_needed(self) -> Option<u64> {
        match self {
            Fault::AdmitsBeforeDeletion
            | Fault::AppliesLateResponse
            | Fault::TrustsEarlierController
            | Fault::EndsFetcherAtError => None,
            Fault::ServesOtherEpochs
            | Fault::StopsInLaterEpoch
            | Fault::CoordinatesAfterDeletion
            | Fault::AppendsLaterEpochs
            | Fault::SendsReplacedRecords
            | Fault::IgnoresRegistrations => Some(50_000),
            _ => Some(1_000),
        }
    }
}
