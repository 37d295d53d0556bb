//! Gets the key of a container's role from the endpoint that ECS, EKS Pod Identity or another agent provides.
//!
//! object_store asks an endpoint other than that of ECS only with a token in a file.

use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use chrono::{DateTime, Utc};
use http::header::AUTHORIZATION;
use object_store::CredentialProvider;
use object_store::aws::{AwsCredential, AwsCredentialProvider};
use object_store::client::HttpRequestBody;
use security::secret::Secret;
use serde::Deserialize;

use super::key_file::read_limited;
use super::{Environment, library_error};
use crate::backend::Cause;
use crate::backend::requests::Requests;
use crate::worker::unblock;

const ECS_HOST: &str = "http://169.254.170.2";
/// A key is replaced when it expires in less than this time.
const VALIDITY_MIN: Duration = Duration::from_secs(300);
/// The time between two requests while the key is still valid.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, PartialEq)]
pub(in crate::backend) struct Container {
    url: String,
    token: Option<Token>,
}

#[derive(Debug, PartialEq)]
enum Token {
    Text(Secret),
    /// It is read for each request, since Kubernetes replaces it.
    File(PathBuf),
}

#[derive(Debug)]
struct Keys {
    container: Container,
    requests: Requests,
    lease: tokio::sync::Mutex<Option<Lease>>,
}

#[derive(Debug)]
struct Lease {
    key: Arc<AwsCredential>,
    expires: Instant,
    asked: Instant,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Response {
    access_key_id: String,
    secret_access_key: String,
    token: Option<String>,
    expiration: Option<DateTime<Utc>>,
}

impl Container {
    pub(super) fn of(variable: Environment<'_>) -> Option<Container> {
        let of_ecs = variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
        let file = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
        let text = variable("AWS_CONTAINER_AUTHORIZATION_TOKEN");
        Some(Container {
            url: of_ecs
                .map(|path| format!("{ECS_HOST}{path}"))
                .or_else(|| variable("AWS_CONTAINER_CREDENTIALS_FULL_URI"))?,
            token: file
                .map(|it| Token::File(it.into()))
                .or(text.map(|it| Token::Text(Secret(it)))),
        })
    }

    pub(super) fn into_provider(self, requests: &Requests) -> AwsCredentialProvider {
        Arc::new(Keys {
            container: self,
            requests: requests.clone(),
            lease: None.into(),
        })
    }
}

impl fmt::Display for Container {
    /// The path is left out, since it can be all that a request for the key needs.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let origin = url::Url::parse(&self.url).map(|it| it.origin().ascii_serialization());
        let origin = origin.as_deref().unwrap_or("an invalid address");
        write!(
            f,
            "the container's endpoint (ECS or Pod Identity) at {origin}"
        )
    }
}

impl Token {
    async fn read(&self) -> Result<Vec<u8>, Cause> {
        let path = match self {
            Token::Text(text) => return Ok(text.0.clone().into_bytes()),
            Token::File(path) => path.clone(),
        };
        let read = move || {
            let failed = |error| format!("cannot read the token in {}: {error}", path.display());
            Ok(read_limited(&path).map_err(failed))
        };
        Ok(unblock(read).await??)
    }
}

impl Keys {
    async fn ask(&self) -> Result<Lease, Cause> {
        let mut request = http::Request::get(&self.container.url);
        if let Some(token) = &self.container.token {
            request = request.header(AUTHORIZATION, token.read().await?.trim_ascii());
        }
        let request = request.body(HttpRequestBody::empty())?;
        let body = self.requests.fetch(&request).await?;
        // The parser's error could quote the secret.
        let response: Response =
            serde_json::from_slice(&body).map_err(|_| "the response has no key")?;
        let validity = response.expiration.map_or(2 * VALIDITY_MIN, |it| {
            (it - Utc::now()).to_std().unwrap_or_default()
        });
        Ok(Lease {
            key: Arc::new(AwsCredential {
                key_id: response.access_key_id,
                secret_key: response.secret_access_key,
                token: response.token.filter(|it| !it.is_empty()),
            }),
            expires: Instant::now() + validity,
            asked: Instant::now(),
        })
    }
}

#[async_trait::async_trait]
impl CredentialProvider for Keys {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let mut lease = self.lease.lock().await;
        if let Some(valid) = lease.as_ref().filter(|it| !it.is_due()) {
            return Ok(valid.key.clone());
        }
        match (self.ask().await, lease.as_mut()) {
            (Ok(new), _) => Ok(lease.insert(new).key.clone()),
            (Err(_), Some(old)) if Instant::now() < old.expires => {
                old.asked = Instant::now();
                Ok(old.key.clone())
            }
            (Err(cause), _) => Err(library_error(cause)),
        }
    }
}

impl Lease {
    fn is_due(&self) -> bool {
        let left = self.expires.saturating_duration_since(Instant::now());
        left.is_zero() || left < VALIDITY_MIN && self.asked.elapsed() >= RENEWAL_INTERVAL
    }
}
