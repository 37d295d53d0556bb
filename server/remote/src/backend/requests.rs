//! Signs, sends and repeats the requests that object_store does not build, and has it repeat its own in the same way.

use std::time::{Duration, Instant};

use bytes::Bytes;
use data_encoding::HEXLOWER;
use http::StatusCode;
use object_store::aws::{AmazonS3Builder, AwsAuthorizer, AwsCredentialProvider};
use object_store::client::{HttpClient, HttpConnector, HttpRequest, HttpService};
use object_store::{BackoffConfig, ClientOptions, RetryConfig};

use super::Cause;

/// Few and short: callers repeat what has failed, and report it meanwhile.
const RETRIES_MAX: usize = 4;
const BACKOFF: BackoffConfig = BackoffConfig {
    init_backoff: Duration::from_millis(50),
    max_backoff: Duration::from_secs(1),
    base: 3.0,
};

#[derive(Clone, Debug)]
pub(super) struct Requests {
    client: HttpClient,
    /// No attempt begins after this time.
    retry_timeout: Duration,
}

/// A response that is no success. Its body is not printed, since it can repeat credentials.
#[derive(Debug, thiserror::Error)]
#[error("{status}")]
pub(super) struct Refusal {
    pub status: StatusCode,
    pub body: String,
}

#[derive(Clone, Debug)]
pub(super) struct Signer {
    pub credentials: AwsCredentialProvider,
    pub region: String,
}

impl Requests {
    pub fn new(client: HttpClient, stall_max: Duration) -> Requests {
        Requests {
            client,
            // A stalled request is repeated once.
            retry_timeout: stall_max * 3 / 2,
        }
    }

    /// The same connections behind a service that changes requests.
    pub fn through<S: HttpService>(&self, service: impl FnOnce(HttpClient) -> S) -> Requests {
        Requests {
            client: HttpClient::new(service(self.client.clone())),
            retry_timeout: self.retry_timeout,
        }
    }

    /// Has object_store use these connections.
    pub fn configure(&self, builder: AmazonS3Builder) -> AmazonS3Builder {
        builder
            .with_http_connector(self.clone())
            .with_retry(RetryConfig {
                backoff: BACKOFF,
                max_retries: RETRIES_MAX,
                retry_timeout: self.retry_timeout,
            })
    }

    /// The body of a successful response.
    pub async fn fetch(&self, request: &HttpRequest) -> Result<Bytes, Cause> {
        let (begin, mut pause) = (Instant::now(), BACKOFF.init_backoff);
        for _ in 0..RETRIES_MAX {
            match self.attempt(request).await {
                Err(cause) if may_pass(&cause) && begin.elapsed() <= self.retry_timeout => {}
                result => return result,
            }
            tokio::time::sleep(pause).await;
            pause = (pause * 2).min(BACKOFF.max_backoff);
        }
        self.attempt(request).await
    }

    async fn attempt(&self, request: &HttpRequest) -> Result<Bytes, Cause> {
        let response = self.client.execute(request.clone()).await?;
        let (status, body) = (response.status(), response.into_body().bytes().await?);
        if status.is_success() {
            return Ok(body);
        }
        let body = String::from_utf8_lossy(&body).into_owned();
        Err(Refusal { status, body }.into())
    }
}

impl HttpConnector for Requests {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(self.client.clone())
    }
}

impl Signer {
    /// Signs a request, or signs it again with the digest of the content that it has.
    pub async fn sign(&self, request: &mut HttpRequest) -> Result<(), Cause> {
        let key = self.credentials.get_credential().await?;
        let stated = request.headers().get("x-amz-content-sha256");
        let digest = stated.and_then(|it| HEXLOWER.decode(it.as_bytes()).ok());
        let authorizer = AwsAuthorizer::new(&key, "s3", &self.region)
            .with_sign_payload(stated.is_none() || digest.is_some());
        Ok(authorizer.try_authorize(request, digest.as_deref())?)
    }
}

/// Whether another attempt may succeed.
fn may_pass(cause: &Cause) -> bool {
    cause
        .downcast_ref::<Refusal>()
        .is_none_or(|it| matches!(it.status.as_u16(), 408 | 429 | 500 | 502..))
}
