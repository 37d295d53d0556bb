//! Blocking requests to the coordinator of a group or of a transactional id, which it finds again after a move.

use std::sync::Arc;

use client::{CoordinatorType, ToolClientRequest};
use protocol::error::ErrorCode;

use super::run_context::{BenchRunContext, RETRY_BACKOFF};
use crate::admin_client::BenchAdminClient;
use crate::clock::Nanos;
use crate::{BenchError, Result};

/// The pause of Kafka's Java producer while the markers of its previous transaction are written.
const CONCURRENT_TRANSACTIONS_BACKOFF: Nanos = Nanos(20_000_000);

pub struct BenchCoordinatorClient {
    pub run: Arc<BenchRunContext>,
    of: CoordinatorType,
    key: String,
    connection: Option<BenchAdminClient>,
}

impl BenchCoordinatorClient {
    pub fn new(run: Arc<BenchRunContext>, of: CoordinatorType, key: String) -> Self {
        let connection = None;
        Self {
            run,
            of,
            key,
            connection,
        }
    }

    /// Sends a request until its response has no retriable error, the delivery timeout passes or the run is over.
    /// `error_code` returns the first error of a response.
    pub fn call<R: ToolClientRequest>(
        &mut self,
        request: &R,
        mut error_code: impl FnMut(&R::Response) -> i16,
    ) -> Result<R::Response> {
        let begin = Nanos::now();
        loop {
            let response = self.connection().and_then(|it| it.call(request));
            let response = response.and_then(|response| {
                let doing = || R::KEY.name().to_owned();
                BenchError::rejected(doing, error_code(&response)).map(|()| response)
            });
            let is_late = begin.elapsed() >= self.run.plan.producers.delivery_timeout;
            match response {
                Err(error) if error.is_retriable() && !is_late && !self.run.is_over() => {
                    self.prepare_retry(&error);
                }
                Err(error) if error.is_retriable() => {
                    self.connection = None;
                    return Err(error);
                }
                response => return response,
            }
        }
    }

    fn prepare_retry(&mut self, error: &BenchError) {
        if error.code() == Some(ErrorCode::ConcurrentTransactions) {
            return CONCURRENT_TRANSACTIONS_BACKOFF.pause();
        }
        self.run.errors.count(error);
        self.connection = None;
        RETRY_BACKOFF.pause();
    }

    fn connection(&mut self) -> Result<&mut BenchAdminClient> {
        let connection = match self.connection.take() {
            Some(connection) => connection,
            None => {
                let mut any = self.run.connect_to_any_broker()?;
                let coordinator = any.coordinator(self.of, &self.key)?;
                BenchAdminClient::connect_to(coordinator.with_timeout(self.run.request_timeout()))?
            }
        };
        Ok(self.connection.insert(connection))
    }
}

/// The first of these error codes that is not 0. A request that failed for one partition was not attempted for the
/// others, which is not the cause.
pub fn first_error(codes: impl Iterator<Item = i16>) -> i16 {
    let errors = codes.filter(|code| *code != 0);
    let cause = errors.min_by_key(|code| *code == ErrorCode::OperationNotAttempted.code());
    cause.unwrap_or(0)
}
