//! Creates what a secured broker needs before a run: users, ACLs and quotas.

use protocol::api::ApiKey;
use protocol::messages::alter_client_quotas::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, OpData, RequestEntityData,
    RequestEntryData,
};
use protocol::messages::alter_user_scram_credentials::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, ScramCredentialUpsertion,
};
use protocol::messages::create_acls::{AclCreation, CreateAclsRequest, CreateAclsResponse};
use protocol::scram_formatter::ScramMechanism;

use super::BenchAdminClient;
use crate::{BenchError, Result};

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

impl BenchAdminClient {
    /// Creates a user with a SCRAM credential. Its salt is its name: it is for brokers that run for one measurement.
    pub fn create_user(
        &mut self,
        name: &str,
        mechanism: ScramMechanism,
        password: &str,
    ) -> Result<()> {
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
        let api = self.negotiate(ApiKey::AlterUserScramCredentials, 0..=0)?;
        let frame = self.send(api, |out| request.encode(out, api.version))?;
        let response = frame.decode(AlterUserScramCredentialsResponse::decode)?;
        for result in &response.results {
            BenchError::rejected(|| format!("creating the user {name}"), result.error_code)?;
        }
        Ok(())
    }

    /// Creates the ACLs, in several requests if there are many.
    pub fn create_acls(&mut self, acls: &[BenchTopicAcl]) -> Result<()> {
        let api = self.negotiate(ApiKey::CreateAcls, 1..=3)?;
        for acls in acls.chunks(ACLS_PER_REQUEST) {
            let request = CreateAclsRequest {
                creations: acls.iter().map(BenchTopicAcl::creation).collect(),
            };
            let frame = self.send(api, |out| request.encode(out, api.version))?;
            for result in &frame.decode(CreateAclsResponse::decode)?.results {
                BenchError::rejected(|| "creating ACLs".to_owned(), result.error_code)?;
            }
        }
        Ok(())
    }

    /// Sets a quota of a user, such as `producer_byte_rate`.
    pub fn set_user_quota(&mut self, user: &str, key: &str, value: f64) -> Result<()> {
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
        let api = self.negotiate(ApiKey::AlterClientQuotas, 0..=1)?;
        let frame = self.send(api, |out| request.encode(out, api.version))?;
        for result in &frame.decode(AlterClientQuotasResponse::decode)?.entries {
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
