//! The samples that kafka_exporter has of brokers, topics and partitions; `consumer_lag` has those of groups.
//!
//! Dashboards add them up over all targets, so each comes from one node: a partition's from its leader, all others
//! from the controller, or under KRaft controllers from the live broker with the lowest id.

use controller::MetadataImage;
use controller::image::PartitionImage;
use metrics::{MetricLabelValue, MetricSamplesOfScrape, MetricSeries};
use node::SharedNodeState;
use protocol::ids::BrokerId;

use super::hosted_replicas::HostedReplicasForMetrics;

pub(super) fn add(
    samples: &mut MetricSamplesOfScrape,
    node: &SharedNodeState,
    image: &MetadataImage,
    replicas: &HostedReplicasForMetrics<'_>,
) {
    let reports_cluster = match node.kraft_control() {
        Some(_) => image.brokers().find(|it| !it.fenced).map(|it| it.id) == Some(node.broker_id),
        None => node.is_controller(),
    };
    for replica in &replicas.0 {
        let Some((snapshot, leader)) = replica.snapshot.and_then(|it| Some((it, it.leader?)))
        else {
            continue;
        };
        if replica.metadata.leader.is_none() && reports_cluster {
            continue; // It is reported below, until the image has the election too.
        }
        let labels = [(&*replica.topic.name).into(), replica.index.0.into()];
        add_partition(
            samples,
            &labels,
            replica.metadata,
            (node.broker_id, leader.in_sync),
        );
        samples.add(
            MetricSeries::ExporterPartitionCurrentOffset,
            &labels,
            snapshot.high_watermark.0,
        );
        if let Some(log) = snapshot.log {
            samples.add(
                MetricSeries::ExporterPartitionOldestOffset,
                &labels,
                log.start.0,
            );
        }
    }
    if reports_cluster {
        add_brokers(samples, node, image);
        add_topics(samples, image);
    }
}

fn add_brokers(samples: &mut MetricSamplesOfScrape, node: &SharedNodeState, image: &MetadataImage) {
    let live = || image.brokers().filter(|broker| !broker.fenced);
    samples.add(MetricSeries::ExporterBrokers, &[], live().count());
    let between_brokers = &node.config.replication.inter_broker_listener;
    for broker in live() {
        // kafka_exporter reports the listener to which it is connected, usually one for clients.
        let for_clients = broker
            .endpoints
            .iter()
            .find(|it| it.name != *between_brokers);
        let address = match for_clients.or(broker.endpoints.first()) {
            Some(it) if it.host.contains(':') => format!("[{}]:{}", it.host, it.port),
            Some(it) => format!("{}:{}", it.host, it.port),
            None => String::new(),
        };
        samples.add(
            MetricSeries::ExporterBrokerInfo,
            &[broker.id.0.into(), (&address).into()],
            1,
        );
    }
}

/// Also the partitions without a leader.
fn add_topics(samples: &mut MetricSamplesOfScrape, image: &MetadataImage) {
    for topic in image.topics() {
        let name = (&*topic.name).into();
        samples.add(
            MetricSeries::ExporterTopicPartitions,
            &[name],
            topic.partitions.len(),
        );
        for (index, metadata) in &topic.partitions {
            if metadata.leader.is_none() {
                add_partition(
                    samples,
                    &[name, index.0.into()],
                    metadata,
                    (BrokerId::NONE, metadata.isr.len()),
                );
            }
        }
    }
}

fn add_partition(
    samples: &mut MetricSamplesOfScrape,
    labels: &[MetricLabelValue<'_>],
    metadata: &PartitionImage,
    (leader, in_sync): (BrokerId, usize),
) {
    let replicas = &metadata.replicas;
    samples.add(MetricSeries::ExporterPartitionLeader, labels, leader.0);
    samples.add(
        MetricSeries::ExporterPartitionReplicas,
        labels,
        replicas.len(),
    );
    samples.add(
        MetricSeries::ExporterPartitionInSyncReplicas,
        labels,
        in_sync,
    );
    samples.add(
        MetricSeries::ExporterPartitionLeaderIsPreferred,
        labels,
        replicas.first() == Some(&leader),
    );
    samples.add(
        MetricSeries::ExporterPartitionUnderReplicated,
        labels,
        in_sync < replicas.len(),
    );
}
