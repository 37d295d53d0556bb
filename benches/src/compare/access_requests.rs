//! Creates what a secured broker needs before a run: users, ACLs and quotas.

use generator::admin_client::BenchAdminClient;
use generator::{BenchError, Result};
use protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, OpData, RequestEntityData, RequestEntryData,
};
use protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, ScramCredentialUpsertion,
};
use protocol::messages::create_acls::{AclCreation, CreateAclsRequest};
use protocol::scram_formatter::ScramMechanism;

/// Kafka's default and minimum.
const SCRAM_ITERATIONS: i32 = 4096;
/// Few enough for any broker's limit on the records of one request.
const ACLS_PER_REQUEST: usize = 1000;
const RESOURCE_TOPIC: i8 = 2;
const PATTERN_LITERAL: i8 = 3;
const PATTERN_PREFIXED: i8 = 4;
const OPERATION_ALL: i8 = 2;

/// An ACL that allows or denies a user every operation on topics, from any host.
#[derive(Clone, Debug)]
pub struct BenchTopicAcl {
    /// The name without `User:`.
    pub user: String,
    /// The name of a topic, or the beginning of names.
    pub topic: String,
    /// Whether `topic` is the beginning of names.
    pub is_prefix: bool,
    /// What the ACL decides.
    pub permission: BenchAclPermissionType,
}

/// The decision of an ACL, with its code in requests.
#[derive(Clone, Copy, Debug)]
pub enum BenchAclPermissionType {
    /// Takes precedence over every ACL that allows.
    Deny = 2,
    /// Applies unless another ACL denies.
    Allow = 3,
}

/// The requests for users, ACLs and quotas.
pub trait AccessRequests {
    /// Creates a user with a SCRAM credential. Its salt is its name: it is for brokers that run for one measurement.
    fn create_user(&mut self, name: &str, mechanism: ScramMechanism, password: &str) -> Result<()>;

    /// Creates the ACLs, in several requests if there are many.
    fn create_acls(&mut self, acls: &[BenchTopicAcl]) -> Result<()>;

    /// Sets a quota of a user, such as `producer_byte_rate`.
    fn set_user_quota(&mut self, user: &str, key: &str, value: f64) -> Result<()>;
}

impl AccessRequests for BenchAdminClient {
    fn create_user(&mut self, name: &str, mechanism: ScramMechanism, password: &str) -> Result<()> {
        let (salt, iterations) = (name.as_bytes(), SCRAM_ITERATIONS.unsigned_abs());
        let salted = mechanism.salted_password(password.as_bytes(), salt, iterations);
        let request = AlterUserScramCredentialsRequest {
            deletions: Vec::new(),
            upsertions: vec![ScramCredentialUpsertion {
                name: name.into(),
                mechanism: mechanism as i8,
                iterations: SCRAM_ITERATIONS,
                salt: salt.into(),
                salted_password: salted.into(),
            }],
        };
        let response = self.call(&request)?;
        for result in &response.results {
            BenchError::rejected(|| format!("creating the user {name}"), result.error_code)?;
        }
        Ok(())
    }

    fn create_acls(&mut self, acls: &[BenchTopicAcl]) -> Result<()> {
        for acls in acls.chunks(ACLS_PER_REQUEST) {
            let request = CreateAclsRequest {
                creations: acls.iter().map(BenchTopicAcl::creation).collect(),
            };
            for result in &self.call(&request)?.results {
                BenchError::rejected(|| "creating ACLs".to_owned(), result.error_code)?;
            }
        }
        Ok(())
    }

    fn set_user_quota(&mut self, user: &str, key: &str, value: f64) -> Result<()> {
        let request = AlterClientQuotasRequest {
            entries: vec![RequestEntryData {
                entity: vec![RequestEntityData {
                    entity_type: "user".into(),
                    entity_name: Some(user.into()),
                }],
                ops: vec![OpData {
                    key: key.into(),
                    value,
                    remove: false,
                }],
            }],
            validate_only: false,
        };
        for result in &self.call(&request)?.entries {
            BenchError::rejected(|| format!("setting {key} of {user}"), result.error_code)?;
        }
        Ok(())
    }
}

impl BenchTopicAcl {
    fn creation(&self) -> AclCreation<'_> {
        AclCreation {
            resource_type: RESOURCE_TOPIC,
            resource_name: self.topic.as_str().into(),
            resource_pattern_type: match self.is_prefix {
                true => PATTERN_PREFIXED,
                false => PATTERN_LITERAL,
            },
            principal: format!("User:{}", self.user).into(),
            host: "*".into(),
            operation: OPERATION_ALL,
            permission_type: self.permission as i8,
        }
    }
}
