//! Chooses the source of S3's credentials from the settings and the environment, in the order of AWS's Java SDK.
//!
//! Without a source object_store asks the instance metadata service. Invariant: that happens only if the settings
//! name a provider that does so.

mod container;
mod key_file;
mod profile;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use config::tiering::{AccessKey, Credentials, S3Config};
use object_store::aws::{
    AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential, AwsCredentialProvider,
};
use object_store::{CredentialProvider, StaticCredentialProvider};

use self::container::Container;
use self::key_file::KeyFile;
use self::profile::Profile;
use super::explain::{KeyOrigin, NoKey};
use super::requests::Requests;

const KEY_VARIABLES: [&str; 3] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
];

/// Looks up a variable.
pub(super) type Environment<'a> = &'a dyn Fn(&str) -> Option<String>;

#[derive(Debug, PartialEq)]
pub(super) enum Source {
    /// With the names of its settings or variables.
    Key(AccessKey, [&'static str; 3]),
    File(KeyFile),
    WebIdentity(WebIdentity),
    Container(Container),
    Instance,
}

/// A role that STS grants for the token in a file.
#[derive(Debug, PartialEq)]
pub(super) struct WebIdentity {
    token_file: String,
    role: String,
    session: Option<String>,
    sts: String,
}

impl Source {
    /// Blocks, since it may read profiles.
    pub fn choose(config: &S3Config, environment: Environment<'_>) -> Result<Source, String> {
        let variable = &|name: &str| environment(name).filter(|it| !it.is_empty());
        let sts = variable("AWS_ENDPOINT_URL_STS").unwrap_or_else(|| config.sts_endpoint());
        let key = AccessKey::find(KEY_VARIABLES, variable)
            .map(|key| key.map(|it| Source::Key(it, KEY_VARIABLES)));
        let web = || {
            Some(Source::WebIdentity(WebIdentity {
                token_file: variable("AWS_WEB_IDENTITY_TOKEN_FILE")?,
                role: variable("AWS_ROLE_ARN")?,
                session: variable("AWS_ROLE_SESSION_NAME"),
                sts: sts.clone(),
            }))
        };
        let profile = || Profile::of(variable).source(&sts);
        let container = || Container::of(variable).map(Source::Container);
        let chain = |key: Option<Source>, last: Option<Source>| {
            if let Some(source) = key.or_else(web) {
                return Ok(Some(source));
            }
            if let Some(role) = container() {
                // The SDK prefers the profile, but an upgrade must not change the identity of a node.
                if let Ok(Some(profile)) = profile() {
                    tracing::warn!(
                        "{} is used, although AWS's SDK would use {}. To use that, set \
                         rsm.config.storage.aws.credentials.provider.class=\
                         software.amazon.awssdk.auth.credentials.ProfileCredentialsProvider",
                        role.name(),
                        profile.name()
                    );
                }
                return Ok(Some(role));
            }
            match (profile(), last) {
                // As in the SDK, a profile for other programs does not keep a node from its role.
                (Err(error), Some(role)) => {
                    tracing::warn!("{error}; {} is asked instead", role.name());
                    Ok(Some(role))
                }
                (Err(error), None) => Err(format!("{error}; no other credentials are set")),
                (Ok(profile), role) => Ok(profile.or(role)),
            }
        };
        let source = match &config.credentials {
            Credentials::Key(key) => Some(Source::Key(key.clone(), AccessKey::SETTINGS)),
            Credentials::File(path) => Some(Source::File(KeyFile::Properties(path.clone()))),
            Credentials::Environment => chain(key?, None)?,
            Credentials::EnvironmentKey => key?,
            Credentials::WebIdentity => web(),
            Credentials::Profile => profile()?,
            Credentials::Container => container(),
            Credentials::Instance => Some(Source::Instance),
            Credentials::EnvironmentOrInstance => chain(key?, Some(Source::Instance))?,
        };
        source.ok_or_else(|| {
            let [id, secret, _] = AccessKey::SETTINGS;
            format!(
                "no credentials. Set {id} and {secret}, or the variables AWS_* of a key, a role or a profile. For the \
                 role of an EC2 instance, set rsm.config.storage.aws.credentials.provider.class=\
                 software.amazon.awssdk.auth.credentials.InstanceProfileCredentialsProvider"
            )
        })
    }

    pub fn origin(&self) -> KeyOrigin {
        KeyOrigin(match self {
            Source::Key(_, names) => names.map(str::to_owned),
            _ => [(); 3].map(|()| format!("from {}", self.name())),
        })
    }

    /// Sends no request. Blocks.
    pub fn into_provider(self, requests: &Requests) -> Result<AwsCredentialProvider, String> {
        let service = self.name();
        // object_store has its providers only as parts of a client.
        let of_library = |builder: AmazonS3Builder| {
            let client = requests.configure(builder).with_bucket_name("none").build();
            client
                .map(|it| it.credentials().clone())
                .map_err(|error| error.to_string())
        };
        let (keys, advice) = match self {
            Source::Key(key, _) => {
                return Ok(Arc::new(StaticCredentialProvider::new(convert(key))));
            }
            Source::File(file) => return file.into_provider(),
            Source::WebIdentity(web) => (
                of_library(web.options())?,
                "check the role's trust policy, and the token of the web identity",
            ),
            Source::Container(container) => (
                container.into_provider(requests),
                "check the authorization token, and the role of the task or of the Pod Identity association",
            ),
            Source::Instance => (
                of_library(AmazonS3Builder::new())?,
                "check that the instance has a role, and that its metadata service is enabled",
            ),
        };
        Ok(Arc::new(Role {
            keys,
            service,
            advice,
        }))
    }

    fn name(&self) -> String {
        match self {
            Source::Key(_, [id, ..]) => (*id).to_owned(),
            Source::File(file) => file.to_string(),
            Source::WebIdentity(web) => format!("STS at {} for the role {}", web.sts, web.role),
            Source::Container(container) => container.to_string(),
            Source::Instance => "the instance metadata service".to_owned(),
        }
    }
}

impl WebIdentity {
    fn options(self) -> AmazonS3Builder {
        let builder = AmazonS3Builder::new()
            .with_config(Key::WebIdentityTokenFile, self.token_file)
            .with_config(Key::RoleArn, self.role)
            .with_config(Key::StsEndpoint, self.sts);
        match self.session {
            Some(session) => builder.with_config(Key::RoleSessionName, session),
            None => builder,
        }
    }
}

/// Keeps the errors of a service of roles from being taken for the bucket's.
#[derive(Debug)]
struct Role {
    keys: AwsCredentialProvider,
    service: String,
    advice: &'static str,
}

#[async_trait::async_trait]
impl CredentialProvider for Role {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let key = self.keys.get_credential().await;
        key.map_err(|error| library_error(NoKey::new(&self.service, self.advice, &error).into()))
    }
}

fn library_error(source: super::Cause) -> object_store::Error {
    object_store::Error::Generic {
        store: "S3",
        source,
    }
}

fn convert(key: AccessKey) -> AwsCredential {
    AwsCredential {
        key_id: key.id.0,
        secret_key: key.secret.0,
        token: key.token.map(|token| token.0),
    }
}
