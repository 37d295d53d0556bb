//! Chooses the source of S3's credentials from the settings and the environment.
//!
//! Without a source object_store asks the instance metadata service. Invariant: that happens only if the settings
//! name a provider that does so.

use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use config::tiering::{AccessKey, Credentials};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key, AwsCredential};
use object_store::{CredentialProvider, StaticCredentialProvider};

use crate::worker::unblock;

const FILE_BYTES_MAX: u64 = 1 << 20;
const RELOAD_INTERVAL: Duration = Duration::from_secs(5);

const KEY_VARIABLES: [&str; 3] = [
    "AWS_ACCESS_KEY_ID",
    "AWS_SECRET_ACCESS_KEY",
    "AWS_SESSION_TOKEN",
];
const WEB_IDENTITY: &[Key] = &[Key::WebIdentityTokenFile, Key::RoleArn];
const ECS_TASK: &[Key] = &[Key::ContainerCredentialsRelativeUri];
const EKS_POD: &[Key] = &[
    Key::ContainerCredentialsFullUri,
    Key::ContainerAuthorizationTokenFile,
];

#[derive(Debug, PartialEq)]
pub(super) enum Source {
    Key(AccessKey),
    File(PathBuf),
    /// The options with which object_store gets the keys of a role.
    Role(Vec<(Key, String)>),
    Instance,
}

impl Source {
    pub fn choose(
        setting: &Credentials,
        environment: &dyn Fn(&str) -> Option<String>,
    ) -> Result<Source, String> {
        // object_store's options have the names of the variables.
        let option = |key: &Key| {
            let value = environment(&key.as_ref().to_uppercase());
            Some((*key, value.filter(|it| !it.is_empty())?))
        };
        let role = |required: &[Key]| {
            let mut options: Vec<_> = required.iter().map(option).collect::<Option<_>>()?;
            options.extend(
                [Key::RoleSessionName, Key::StsEndpoint]
                    .iter()
                    .filter_map(option),
            );
            Some(Source::Role(options))
        };
        let key = AccessKey::find(KEY_VARIABLES, environment).map(|key| key.map(Source::Key));
        let (web, container) = (role(WEB_IDENTITY), role(ECS_TASK).or(role(EKS_POD)));
        let source = match setting {
            Credentials::Key(key) => Some(Source::Key(key.clone())),
            Credentials::File(path) => Some(Source::File(path.clone())),
            Credentials::Environment => key?.or(web).or(container),
            Credentials::EnvironmentKey => key?,
            Credentials::WebIdentity => web,
            Credentials::Container => container,
            Credentials::Instance => Some(Source::Instance),
            Credentials::EnvironmentOrInstance => {
                key?.or(web).or(container).or(Some(Source::Instance))
            }
        };
        source.ok_or_else(|| {
            let [id, secret, _] = AccessKey::SETTINGS;
            format!(
                "no credentials. Set {id} and {secret}, or the variables AWS_* of a key or a role. For the role of an EC2 \
                 instance, set rsm.config.storage.aws.credentials.provider.class=\
                 software.amazon.awssdk.auth.credentials.InstanceProfileCredentialsProvider"
            )
        })
    }

    /// Blocks.
    pub fn apply(self, builder: AmazonS3Builder) -> Result<AmazonS3Builder, String> {
        Ok(match self {
            Source::Key(key) => {
                builder.with_credentials(Arc::new(StaticCredentialProvider::new(convert(key))))
            }
            Source::File(path) => {
                let loaded = (Instant::now() + RELOAD_INTERVAL, read(&path)?).into();
                builder.with_credentials(Arc::new(KeyFile { path, loaded }))
            }
            Source::Role(options) => options
                .into_iter()
                .fold(builder, |it, (key, value)| it.with_config(key, value)),
            Source::Instance => builder,
        })
    }
}

/// A key that another program replaces from time to time.
#[derive(Debug)]
struct KeyFile {
    path: PathBuf,
    /// When the file is read again, and its key.
    loaded: tokio::sync::Mutex<(Instant, Arc<AwsCredential>)>,
}

#[async_trait::async_trait]
impl CredentialProvider for KeyFile {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        let (due, key) = &mut *self.loaded.lock().await;
        if *due <= Instant::now() {
            let path = self.path.clone();
            let warn = |error: &String| tracing::warn!("{error}; the previous key stays in use");
            if let Ok(Ok(new)) = unblock(move || Ok(read(&path).inspect_err(warn))).await {
                *key = new;
            }
            *due = Instant::now() + RELOAD_INTERVAL;
        }
        Ok(key.clone())
    }
}

fn read(path: &Path) -> Result<Arc<AwsCredential>, String> {
    let failed = |cause: &str| {
        format!(
            "rsm.config.storage.aws.credentials.file={}: {cause}",
            path.display()
        )
    };
    let mut bytes = Vec::new();
    let result =
        std::fs::File::open(path).and_then(|it| it.take(FILE_BYTES_MAX).read_to_end(&mut bytes));
    result.map_err(|error| failed(&error.to_string()))?;
    let values = text::properties::parse(&bytes).map_err(|_| failed("it is no properties file"))?;
    let lookup = |name: &str| {
        let short = name.trim_start_matches("rsm.config.storage.");
        values.get(name).or(values.get(short)).cloned()
    };
    match AccessKey::find(AccessKey::SETTINGS, &lookup) {
        Ok(Some(key)) => Ok(Arc::new(convert(key))),
        Ok(None) => Err(failed(&format!("it has no {}", AccessKey::SETTINGS[0]))),
        Err(cause) => Err(failed(&cause)),
    }
}

fn convert(key: AccessKey) -> AwsCredential {
    AwsCredential {
        key_id: key.id.0,
        secret_key: key.secret.0,
        token: key.token.map(|token| token.0),
    }
}

#[cfg(test)]
mod tests {
    use object_store::client::{
        HttpClient, HttpConnector, HttpError, HttpRequest, HttpResponse, HttpService,
    };

    use super::*;
    use crate::block_on;
    use crate::worker::{Priority, Worker};

    fn choose(setting: Credentials, variables: &[&str]) -> Result<Source, String> {
        Source::choose(&setting, &|name| {
            variables.contains(&name).then(|| "dummy".into())
        })
    }

    #[test]
    fn the_instance_is_chosen_only_by_a_setting() {
        for incomplete in ["", "AWS_ROLE_ARN", "AWS_CONTAINER_CREDENTIALS_FULL_URI"] {
            let error = choose(Credentials::Environment, &[incomplete]).unwrap_err();
            assert!(error.contains("credentials.provider.class"), "{error}");
        }
        assert!(choose(Credentials::WebIdentity, &KEY_VARIABLES).is_err());
        assert!(choose(Credentials::EnvironmentOrInstance, &KEY_VARIABLES[..1]).is_err());
        assert_eq!(
            choose(Credentials::EnvironmentOrInstance, &[]),
            Ok(Source::Instance)
        );
    }

    #[test]
    fn a_key_in_the_environment_precedes_a_role() {
        let role = ["AWS_ROLE_ARN", "AWS_WEB_IDENTITY_TOKEN_FILE"];
        assert!(matches!(
            choose(Credentials::Environment, &role),
            Ok(Source::Role(_))
        ));
        let both = [&role[..], &KEY_VARIABLES].concat();
        assert!(matches!(
            choose(Credentials::Environment, &both),
            Ok(Source::Key(_))
        ));
    }

    /// Stands in for the services of roles, and opens no socket.
    #[derive(Debug)]
    struct Roles;

    impl HttpConnector for Roles {
        fn connect(&self, _: &object_store::ClientOptions) -> object_store::Result<HttpClient> {
            Ok(HttpClient::new(Roles))
        }
    }

    #[async_trait::async_trait]
    impl HttpService for Roles {
        async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
            assert_eq!(request.uri().host(), Some("127.0.0.1"));
            let body = match request.uri().path() {
                "/pod" => {
                    r#"{"AccessKeyId":"pod","SecretAccessKey":"s","Token":"t","Expiration":"2100-01-01T00:00:00Z"}"#
                }
                _ => {
                    "<Response><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>web</AccessKeyId>\
                      <SecretAccessKey>s</SecretAccessKey><SessionToken>t</SessionToken>\
                      <Expiration>2100-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult></Response>"
                }
            };
            Ok(HttpResponse::new(body.to_owned().into()))
        }
    }

    #[test]
    fn a_role_gets_its_key_from_its_service() {
        let token = tempfile::NamedTempFile::new().unwrap();
        let environment = |name: &str| match name {
            "AWS_CONTAINER_CREDENTIALS_FULL_URI" => Some("http://127.0.0.1/pod".to_owned()),
            "AWS_ENDPOINT_URL_STS" => Some("https://127.0.0.1/web".to_owned()),
            "AWS_ROLE_ARN" => Some("dummy".to_owned()),
            _ => name
                .ends_with("_TOKEN_FILE")
                .then(|| token.path().display().to_string()),
        };
        for (setting, expected) in [
            (Credentials::WebIdentity, "web"),
            (Credentials::Container, "pod"),
        ] {
            let builder = AmazonS3Builder::new()
                .with_bucket_name("b")
                .with_endpoint("http://127.0.0.1");
            let builder = builder
                .with_metadata_endpoint("http://127.0.0.1")
                .with_http_connector(Roles);
            let source = Source::choose(&setting, &environment).unwrap();
            let client = source.apply(builder).unwrap().build().unwrap();
            assert_eq!(
                block_on(client.credentials().get_credential())
                    .unwrap()
                    .key_id,
                expected
            );
        }
    }

    #[test]
    fn a_file_replaces_the_key_once_it_is_complete() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let [id, secret, _] = AccessKey::SETTINGS;
        std::fs::write(&file, format!("{id}=old\n{secret}=dummy")).unwrap();
        let old = read(file.path()).unwrap();
        let worker = Worker::start("test", Priority::Normal).unwrap();
        for (text, expected) in [
            (format!("{id}=new"), "old"),
            (format!("{id}=new\n{secret}=dummy"), "new"),
        ] {
            std::fs::write(&file, text).unwrap();
            let keys = KeyFile {
                path: file.path().into(),
                loaded: (Instant::now(), old.clone()).into(),
            };
            let key = block_on(worker.run(async move { Ok(keys.get_credential().await.unwrap()) }));
            assert_eq!(key.unwrap().key_id, expected);
        }
    }
}
