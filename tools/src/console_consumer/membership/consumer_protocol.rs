//! The membership with `group.protocol=consumer` (KIP-848).

use std::time::Instant;

use super::{ConsoleConsumerGroupMember, ConsoleConsumerHeartbeatResult};
use client::{
    ClientResult, ClientTopicPartition, CoordinatorType, MemberReconciler, ToolClientError, note,
};

impl ConsoleConsumerGroupMember {
    /// Joins unless it is a member, and takes the partitions that are assigned to it. Others may follow later.
    pub(super) fn reconcile(
        &mut self,
        topics: &[String],
    ) -> ClientResult<Vec<ClientTopicPartition>> {
        present(&mut self.reconciler).subscribe(topics);
        if self.member.generation() < 0 {
            self.consumer_heartbeat()?;
        }
        let known = self.client.all_topics()?;
        let reconciler = present(&mut self.reconciler);
        if reconciler.reconcile(|id| known.iter().any(|topic| topic.id == id)) {
            self.next_heartbeat = Instant::now();
        }
        let owned = known.iter().flat_map(|topic| {
            let indexes = reconciler.owned(topic.id).iter();
            indexes.map(|index| ClientTopicPartition::new(&topic.name, *index))
        });
        Ok(owned.collect())
    }

    /// The member keeps its partitions while its coordinator moves.
    pub(super) fn consumer_heartbeat(&mut self) -> ClientResult<ConsoleConsumerHeartbeatResult> {
        let reconciler = present(&mut self.reconciler);
        let request = reconciler.heartbeat(&self.member);
        let mut must_find = self.coordinator < 0;
        let response = self.client.retry(|client| {
            if std::mem::replace(&mut must_find, true) {
                self.coordinator =
                    client.coordinator(CoordinatorType::Group, self.member.group())?;
            }
            let response = client.send_to_broker(self.coordinator, &request)?;
            ToolClientError::check(response.error_code, response.error_message.clone())?;
            Ok(response)
        });
        match response {
            Ok(response) => reconciler.on_heartbeat(&mut self.member, &response),
            Err(error) if reconciler.on_error(&mut self.member, error.code()) => {
                note!(
                    "WARN Group {} is joined again: {error}",
                    self.member.group()
                );
                return Ok(ConsoleConsumerHeartbeatResult::MustJoin);
            }
            Err(error) => return Err(error),
        }
        self.next_heartbeat = Instant::now() + reconciler.heartbeat_interval();
        Ok(match reconciler.is_reconciled() {
            true => ConsoleConsumerHeartbeatResult::Stable,
            false => ConsoleConsumerHeartbeatResult::MustJoin,
        })
    }
}

fn present(reconciler: &mut Option<MemberReconciler>) -> &mut MemberReconciler {
    reconciler
        .as_mut()
        .expect("the member speaks the consumer protocol")
}
