//! The requests of brokers, and of other controllers, to the active controller.

use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use broker::request::{ApiRequest, RequestOutcome};
use broker::shard::Shard;
use cluster::kraft::controller_timers::{decide, report_fencing};
use cluster::kraft::voter::KraftVoterHandle;
use cluster::kraft::watch_log_comparisons::{elected_by, report_elected};
use controller::kraft_control::{
    self, alter_partition::alter_partitions, leadership, registration,
};
use controller::partition_change::TopicIdPartition;
use controller::producer_ids::next_block;
use controller::replica_directories::AssignedDirectory;
use controller::{ApiError, MetadataRecordsAndResponse};
use logging::rate_limit::LineLimit;
use logging::text::Quoted;
use protocol::demotion::Demotion;
use protocol::error::ErrorCode;
use protocol::ids::{BrokerEpoch, BrokerId, PartitionIndex};
use protocol::messages::allocate_producer_ids::{
    AllocateProducerIdsRequest, AllocateProducerIdsResponse,
};
use protocol::messages::alter_partition::ResponsePartitionData;
use protocol::messages::assign_replicas_to_dirs as assign;
use protocol::messages::broker_heartbeat::{BrokerHeartbeatRequest, BrokerHeartbeatResponse};
use protocol::messages::broker_registration::{
    BrokerRegistrationRequest, BrokerRegistrationResponse,
};
use protocol::messages::controller_registration::{
    ControllerRegistrationRequest, ControllerRegistrationResponse,
};

use crate::handle::cluster::requests_to_controller::serve_alter_partition;
use crate::handle::error_fields::{code_of, message_of};
use crate::handle::error_responses;

/// How often a heartbeat that waits for its decision extends the session.
const SESSION_RENEWAL_INTERVAL: Duration = Duration::from_millis(100);

pub async fn register(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    static REFUSALS: LineLimit = LineLimit::few();
    let body = request
        .body(BrokerRegistrationRequest::decode)?
        .into_owned();
    let broker = BrokerId(body.broker_id);
    let registered = decide(&shard, move |context, status| {
        let decided = status.with_sessions(|it| registration::register_broker(context, it, &body));
        let MetadataRecordsAndResponse { records, outcome } =
            decided.inspect_err(|_| status.judge_suspects(context.image))?;
        let expiries = status.with_sessions(|it| it.expiries(context.image, context.now));
        let former = context.image.broker(broker);
        let has_fenced = former.is_some_and(|it| !it.fenced && it.epoch != outcome);
        let outcome = (outcome, has_fenced.then_some(expiries));
        Ok(MetadataRecordsAndResponse { records, outcome })
    });
    let registered = registered.await.map(|(epoch, fenced)| {
        fenced.into_iter().flatten().for_each(report_fencing);
        epoch
    });
    match &registered {
        Ok(epoch) => tracing::info!(%broker, %epoch, "registered a broker"),
        Err(refusal) if refusal.code == ErrorCode::NotController => {}
        // The response has no message.
        Err(refusal) => {
            if let Some(more) = REFUSALS.due(broker) {
                let cause = Quoted(refusal.message.as_deref().unwrap_or_default());
                tracing::warn!(%broker, error = refusal.code.name(), %cause, "refused the registration of a broker{more}");
            }
        }
    }
    let response = BrokerRegistrationResponse {
        throttle_time_ms: 0,
        error_code: code_of(&registered),
        broker_epoch: registered.unwrap_or(BrokerEpoch::NONE).0,
    };
    request.respond(&response, BrokerRegistrationResponse::encode)
}

pub async fn heartbeat(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let mut body = request.body(BrokerHeartbeatRequest::decode)?;
    let (voter, broker) = (KraftVoterHandle::of(&shard), BrokerId(body.broker_id));
    let image = voter.committed().image;
    let sender = kraft_control::registered(&image, broker, BrokerEpoch(body.broker_epoch));
    let respond = |mut response: BrokerHeartbeatResponse| {
        let (image, now) = (voter.committed().image, ring::timer::now());
        response.chiplog_suspects = voter
            .status
            .with_sessions(|it| it.suspicions.suspects_for(broker, &image, now));
        let demotion = voter.status.with_sessions(|it| it.demotions.present());
        let demotion = demotion.unwrap_or(Demotion::NONE);
        response.chiplog_demoted = demotion.broker.0;
        response.chiplog_delay_us = demotion.delay_us;
        response.chiplog_others_delay_us = demotion.others_delay_us;
        let balancer = voter.status.with_sessions(|it| it.balancer_status);
        response.chiplog_balancer = balancer.state as i8;
        response.chiplog_moves_left = balancer.moves_left;
        response.chiplog_bytes_left = balancer.bytes_left;
        request.respond(&response, BrokerHeartbeatResponse::encode)
    };
    if let (Ok(sender), Some(_)) = (sender, voter.status.led_epoch()) {
        voter.status.with_sessions(|it| {
            it.on_contact(sender, ring::timer::now());
            it.suspicions.on_probes(broker, &body.chiplog_probes);
            it.demotions.on_heartbeat(&body, &image, ring::timer::now());
            it.load_reports.on_heartbeat(&mut body, ring::timer::now());
        });
        voter.status.judge_suspects(&image);
        if body.chiplog_is_brief {
            return respond(BrokerHeartbeatResponse {
                is_fenced: sender.fenced,
                ..Default::default()
            });
        }
    }
    let mut decision = pin!(decide(&shard, move |context, status| {
        let MetadataRecordsAndResponse { records, outcome } =
            status.with_sessions(|it| kraft_control::heartbeat::heartbeat(context, it, &body))?;
        let outcome = (outcome, elected_by(context.image, &records));
        Ok(MetadataRecordsAndResponse { records, outcome })
    }));
    // The decision waits behind uncommitted changes, and a broker sends one heartbeat at a time.
    let decided = loop {
        if let Ok(sender) = sender {
            let now = ring::timer::now();
            voter.status.with_sessions(|it| it.on_contact(sender, now));
        }
        if let Ok(decided) = ring::timer::timeout(SESSION_RENEWAL_INTERVAL, &mut decision).await {
            break decided;
        }
    };
    match decided {
        Ok((response, elected)) => {
            report_elected(&elected);
            if sender.is_ok_and(|it| it.fenced != response.is_fenced) {
                let what = if response.is_fenced {
                    "fenced"
                } else {
                    "unfenced"
                };
                tracing::info!(%broker, "{what} a broker at its request");
            }
            respond(response)
        }
        Err(error) => error_responses::broker_heartbeat(&request, error.code),
    }
}

pub async fn register_controller(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request
        .body(ControllerRegistrationRequest::decode)?
        .into_owned();
    let registered = decide(&shard, move |context, _| {
        registration::register_controller(context, &body)
    })
    .await;
    let response = ControllerRegistrationResponse {
        throttle_time_ms: 0,
        error_code: code_of(&registered),
        error_message: message_of(registered),
    };
    request.respond(&response, ControllerRegistrationResponse::encode)
}

pub async fn alter_partition(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    serve_alter_partition(&request, async |sender, proposals| {
        let altered = decide(&shard, move |context, _| {
            alter_partitions(context.image, sender, &proposals)
        });
        let described = altered
            .await
            .map_err(|error| error.code)?
            .into_iter()
            .map(|result| {
                result.map(|now| ResponsePartitionData {
                    leader_id: now.leader.unwrap_or(BrokerId::NONE).0,
                    leader_epoch: now.leader_epoch.0,
                    isr: now.isr.iter().map(|id| id.0).collect(),
                    leader_recovery_state: now.recovery as i8,
                    partition_epoch: now.partition_epoch.0,
                    ..Default::default()
                })
            });
        Ok(described.collect())
    })
    .await
}

pub async fn assign_directories(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(assign::AssignReplicasToDirsRequest::decode)?;
    let (sender, mut assigned) = (
        (BrokerId(body.broker_id), BrokerEpoch(body.broker_epoch)),
        Vec::new(),
    );
    for directory in &body.directories {
        for topic in &directory.topics {
            assigned.extend(topic.partitions.iter().map(|it| AssignedDirectory {
                partition: TopicIdPartition {
                    topic: topic.topic_id,
                    index: PartitionIndex(it.partition_index),
                },
                directory: directory.id,
            }));
        }
    }
    let mut errors = match decide(&shard, move |context, _| {
        leadership::assign_directories(context, sender, &assigned)
    })
    .await
    {
        Ok(errors) => errors.into_iter(),
        Err(error) => return error_responses::assign_replicas_to_dirs(&request, error.code),
    };
    let mut topic = |topic: &assign::RequestTopicData| {
        let partitions = topic.partitions.iter().zip(&mut errors);
        let partitions = partitions.map(|(it, error)| assign::ResponsePartitionData {
            partition_index: it.partition_index,
            error_code: error.code(),
        });
        assign::ResponseTopicData {
            topic_id: topic.topic_id,
            partitions: partitions.collect(),
        }
    };
    let directories = body
        .directories
        .iter()
        .map(|it| assign::ResponseDirectoryData {
            id: it.id,
            topics: it.topics.iter().map(&mut topic).collect(),
        });
    let response = assign::AssignReplicasToDirsResponse {
        directories: directories.collect(),
        ..Default::default()
    };
    request.respond(&response, assign::AssignReplicasToDirsResponse::encode)
}

pub async fn allocate_producer_ids(shard: Rc<Shard>, request: ApiRequest) -> RequestOutcome {
    let body = request.body(AllocateProducerIdsRequest::decode)?;
    let (broker, epoch) = (BrokerId(body.broker_id), BrokerEpoch(body.broker_epoch));
    let allocated = decide(&shard, move |context, _| {
        kraft_control::registered(context.image, broker, epoch).map_err(ApiError::silent)?;
        next_block(context.image, broker, epoch)
    });
    let ids = match allocated.await {
        Ok(ids) => ids,
        Err(error) => return error_responses::allocate_producer_ids(&request, error.code),
    };
    let response = AllocateProducerIdsResponse {
        producer_id_start: ids.start,
        producer_id_len: (ids.end - ids.start) as i32,
        ..Default::default()
    };
    request.respond(&response, AllocateProducerIdsResponse::encode)
}
