//! Sends a query about traffic or groups to all brokers at once, so that one which does not respond delays no other.

use std::collections::BTreeMap;
use std::thread;
use std::time::Duration;

use client::{
    ClientResult, ToolBrokerConnection, ToolClientError, ToolClientRequest, ToolClientSettings,
    ToolClusterClient, ToolResponseTimeouts, host_and_port,
};
use protocol::messages::describe_cluster::{DescribeClusterRequest, DescribeClusterResponse};
use status::traffic::{ClusterReport, Query};

/// After this silence a broker's share counts as missing.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// The brokers of a cluster. Their responses keep the list current.
pub struct Brokers {
    settings: ToolClientSettings,
    by_id: BTreeMap<i32, Broker>,
}

struct Broker {
    address: String,
    connection: Option<ToolBrokerConnection>,
}

impl Brokers {
    pub fn find(client: &mut ToolClusterClient) -> ClientResult<Brokers> {
        let mut brokers = Brokers {
            settings: client.settings().clone(),
            by_id: BTreeMap::new(),
        };
        brokers.settings.connect_timeout = SILENCE_MAX;
        brokers.settings.request_timeout = SILENCE_MAX;
        let find =
            |client: &mut ToolClusterClient| client.retry(ToolClusterClient::describe_cluster);
        brokers.update(&client.with_request_timeout(SILENCE_MAX, find)?);
        Ok(brokers)
    }

    pub fn ask(&mut self, query: &Query) -> ClusterReport {
        let (request, settings) = (&query.request(), &self.settings);
        let responses: Vec<_> = thread::scope(|scope| {
            let brokers = self.by_id.iter_mut();
            let threads = brokers.map(|(id, it)| (*id, scope.spawn(|| it.ask(settings, request))));
            let threads: Vec<_> = threads.collect();
            let responses = threads.into_iter();
            responses
                .map(|(id, it)| (id, it.join().expect("a request does not panic")))
                .collect()
        });
        let listings = responses.iter().filter_map(|it| it.1.as_ref().ok());
        listings.for_each(|it| self.update(it));
        let responses = responses.into_iter();
        ClusterReport::new(
            query,
            responses.map(|(id, it)| (id, it.map_err(|it| it.to_string()))),
        )
    }

    /// A broker that is no longer listed is asked until a request to it fails.
    fn update(&mut self, response: &DescribeClusterResponse<'_>) {
        let is_listed = |id| response.brokers.iter().any(|it| it.broker_id == id);
        self.by_id
            .retain(|id, it| it.connection.is_some() || is_listed(*id));
        for listed in &response.brokers {
            let address = host_and_port(&listed.host, listed.port);
            if (self.by_id.get(&listed.broker_id)).is_none_or(|it| it.address != address) {
                let connection = None;
                self.by_id.insert(
                    listed.broker_id,
                    Broker {
                        address,
                        connection,
                    },
                );
            }
        }
    }
}

impl Broker {
    fn ask(
        &mut self,
        settings: &ToolClientSettings,
        request: &DescribeClusterRequest<'_>,
    ) -> ClientResult<DescribeClusterResponse<'static>> {
        let mut connection = match self.connection.take() {
            Some(open) => open,
            None => ToolBrokerConnection::open(&self.address, settings, Duration::ZERO)?,
        };
        let limits = ToolResponseTimeouts {
            timeout: SILENCE_MAX,
            grace: Duration::ZERO,
        };
        let response = connection.send_within(limits, request, DescribeClusterRequest::OLDEST)?;
        self.connection = Some(connection);
        ToolClientError::check(response.error_code, response.error_message.clone())?;
        Ok(response)
    }
}
