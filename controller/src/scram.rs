//! AlterUserScramCredentials: sets and deletes users' SCRAM credentials (KIP-554).
//!
//! All alterations of a user succeed or fail together. Errors and messages are those of Kafka with
//! ZooKeeper; with KRaft, Kafka also rejects a second mechanism for a user. A request may name very
//! many users, so little is stored for each.

use std::collections::BTreeMap;

use protocol::error::ErrorCode;
use protocol::scram_formatter::ScramMechanism;

use crate::decision::{ApiError, ErrorMessageBudget, MetadataRecordsAndResponse};
use crate::image::MetadataImage;
use crate::record::{MetadataRecord, RemoveUserScramCredentialRecord, UserScramCredentialRecord};
use crate::topics::{RECORDS_PER_REQUEST_MAX, too_large};

/// The fewest iterations of a new credential.
pub const ITERATIONS_MIN: i32 = 4096;
/// The most iterations of a new credential.
pub const ITERATIONS_MAX: i32 = 16384;

/// The change of one credential.
#[derive(Clone, Debug, PartialEq)]
pub enum ScramAlteration {
    /// Deletes a credential. The mechanism is Kafka's number.
    Remove(Box<str>, i8),
    /// Creates or replaces a credential, or is rejected because the request is invalid.
    Set(
        Box<str>,
        Result<StoredScramCredential, ScramAlterationError>,
    ),
}

/// A credential as it is stored.
pub type StoredScramCredential = Box<UserScramCredentialRecord<'static>>;

/// The password as a client sends it, salted and hashed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SaltedPassword<'a> {
    /// The number of hash iterations.
    pub iterations: i32,
    /// The salt that the client chose and hashed the password with.
    pub salt: &'a [u8],
    /// The salted and hashed password.
    pub salted_password: &'a [u8],
}

/// The reason why a credential is not changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScramAlterationError {
    code: ErrorCode,
    text: Option<&'static str>,
}

const NO_USER: ScramAlterationError = unacceptable("Username must not be empty");
const TOO_FEW: ScramAlterationError = unacceptable("Too few iterations");
const TOO_MANY: ScramAlterationError = unacceptable("Too many iterations");
const NO_MECHANISM: ScramAlterationError = rejected(
    ErrorCode::UnsupportedSaslMechanism,
    "Unknown SCRAM mechanism",
);
/// Java rejects empty keys; Kafka returns no message for this.
const NO_PASSWORD: ScramAlterationError = ScramAlterationError {
    code: ErrorCode::UnknownServerError,
    text: None,
};
const NOT_FOUND: ScramAlterationError = rejected(
    ErrorCode::ResourceNotFound,
    "Attempt to delete a user credential that does not exist",
);
const DUPLICATE: ScramAlterationError = rejected(
    ErrorCode::DuplicateResource,
    "A user credential cannot be altered twice in the same request",
);

const fn unacceptable(text: &'static str) -> ScramAlterationError {
    rejected(ErrorCode::UnacceptableCredential, text)
}

const fn rejected(code: ErrorCode, text: &'static str) -> ScramAlterationError {
    let text = Some(text);
    ScramAlterationError { code, text }
}

impl From<ScramAlterationError> for ApiError {
    fn from(rejected: ScramAlterationError) -> ApiError {
        match rejected.text {
            Some(text) => ApiError::new(rejected.code, text),
            None => ApiError::silent(rejected.code),
        }
    }
}

/// Computes the credential to store for a password. This takes a few microseconds and needs no
/// image, so it is done before [`alter`], which blocks the metadata log.
pub fn credential(
    user: &str,
    mechanism: i8,
    password: &SaltedPassword<'_>,
) -> Result<StoredScramCredential, ScramAlterationError> {
    let known = check_name(user, mechanism)?;
    match password.iterations {
        ..ITERATIONS_MIN => return Err(TOO_FEW),
        ITERATIONS_MIN..=ITERATIONS_MAX => {}
        _ => return Err(TOO_MANY),
    }
    if password.salted_password.is_empty() {
        return Err(NO_PASSWORD);
    }
    let keys = known.keys(password.salted_password);
    Ok(Box::new(UserScramCredentialRecord {
        name: user.to_owned().into(),
        mechanism,
        salt: password.salt.to_owned().into(),
        stored_key: keys.stored_key.into(),
        server_key: keys.server_key.into(),
        iterations: password.iterations,
    }))
}

fn check_name(user: &str, mechanism: i8) -> Result<ScramMechanism, ScramAlterationError> {
    match user.is_empty() {
        true => Err(NO_USER),
        false => ScramMechanism::from_wire(mechanism).ok_or(NO_MECHANISM),
    }
}

/// One result for each user, with the index of the user's first alteration.
pub type ScramResultsByUser = Vec<(usize, Result<(), ApiError>)>;

/// The combined result of a user's alterations so far.
struct ScramUserAlterationResult {
    first_at: usize,
    /// One bit for each mechanism in the request.
    mechanisms: u8,
    result: Result<(), ScramAlterationError>,
}

/// The level of metadata.version that added the records (3.5-IV2).
pub const LEVEL_MIN: i16 = 11;

/// Decides on all alterations of a request, which lists deletions first. An `Err` is the error of the
/// whole request.
pub fn alter(
    image: &MetadataImage,
    alterations: &[ScramAlteration],
) -> Result<MetadataRecordsAndResponse<ScramResultsByUser>, ApiError> {
    if (image.feature(crate::image::METADATA_VERSION)).is_some_and(|level| level < LEVEL_MIN) {
        let text = "The current metadata.version does not support SCRAM";
        return Err(ApiError::new(ErrorCode::UnsupportedVersion, text));
    }
    let mut users: BTreeMap<&str, ScramUserAlterationResult> = BTreeMap::new();
    for (at, alteration) in alterations.iter().enumerate() {
        let user = users
            .entry(alteration.user())
            .or_insert(ScramUserAlterationResult {
                first_at: at,
                mechanisms: 0,
                result: Ok(()),
            });
        let mechanism = alteration.mechanism_bit();
        let result = match check(image, alteration) {
            Ok(()) | Err(NOT_FOUND) if user.mechanisms & mechanism != 0 => Err(DUPLICATE),
            result => result,
        };
        user.mechanisms |= mechanism;
        if rank(result) > rank(user.result) {
            user.result = result;
        }
    }
    let accepted = |alteration: &&ScramAlteration| users[alteration.user()].result.is_ok();
    let accepted = alterations.iter().filter(accepted);
    if accepted.clone().count() > RECORDS_PER_REQUEST_MAX {
        return Err(too_large());
    }
    let records = accepted.map(record).collect();
    let mut messages = ErrorMessageBudget::default();
    let results = users.into_values().map(|user| {
        let result = user.result.map_err(ApiError::from);
        (user.first_at, messages.admit(result))
    });
    let outcome = results.collect();
    Ok(MetadataRecordsAndResponse { records, outcome })
}

/// The error with the highest rank is returned for a user. Kafka checks first for invalid requests,
/// then for duplicates, then for missing credentials.
fn rank(result: Result<(), ScramAlterationError>) -> u8 {
    match result {
        Ok(()) => 0,
        Err(NOT_FOUND) => 1,
        Err(DUPLICATE) => 2,
        Err(_) => 3,
    }
}

impl ScramAlteration {
    fn user(&self) -> &str {
        let (ScramAlteration::Remove(user, _) | ScramAlteration::Set(user, _)) = self;
        user
    }

    /// The bit of the mechanism; 0 if the alteration is invalid.
    fn mechanism_bit(&self) -> u8 {
        let mechanism = match self {
            ScramAlteration::Remove(_, mechanism) => *mechanism,
            ScramAlteration::Set(_, Ok(credential)) => credential.mechanism,
            ScramAlteration::Set(_, Err(_)) => return 0,
        };
        ScramMechanism::from_wire(mechanism).map_or(0, |_| 1 << mechanism)
    }
}

fn check(image: &MetadataImage, alteration: &ScramAlteration) -> Result<(), ScramAlterationError> {
    match alteration {
        ScramAlteration::Set(_, credential) => credential.as_ref().map(drop).map_err(|it| *it),
        ScramAlteration::Remove(user, mechanism) => {
            let stored = image.scram_credential(user, check_name(user, *mechanism)?);
            stored.map(drop).ok_or(NOT_FOUND)
        }
    }
}

/// The record of a valid alteration.
fn record(alteration: &ScramAlteration) -> MetadataRecord {
    match alteration {
        ScramAlteration::Set(_, credential) => {
            let credential = credential.as_ref().expect("the alteration is valid");
            MetadataRecord::UserScramCredential(UserScramCredentialRecord::clone(credential))
        }
        ScramAlteration::Remove(user, mechanism) => {
            MetadataRecord::RemoveUserScramCredential(RemoveUserScramCredentialRecord {
                name: user.to_string().into(),
                mechanism: *mechanism,
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::apply;

    const SALTED: SaltedPassword<'_> = SaltedPassword {
        iterations: 4096,
        salt: b"salt",
        salted_password: &[7; 32],
    };

    fn set(user: &str, mechanism: i8, iterations: i32) -> ScramAlteration {
        let password = SaltedPassword {
            iterations,
            ..SALTED
        };
        ScramAlteration::Set(user.into(), credential(user, mechanism, &password))
    }

    fn remove(user: &str, mechanism: i8) -> ScramAlteration {
        ScramAlteration::Remove(user.into(), mechanism)
    }

    /// Applies the alterations and returns each user's error code.
    fn run(
        image: &mut MetadataImage,
        alterations: &[ScramAlteration],
    ) -> Vec<(String, Option<ErrorCode>)> {
        let MetadataRecordsAndResponse { records, outcome } = alter(image, alterations).unwrap();
        apply(image, &records);
        let code = |result: Result<(), ApiError>| result.err().map(|rejection| rejection.code);
        let user_at = |at: usize| {
            let (ScramAlteration::Remove(user, _) | ScramAlteration::Set(user, _)) =
                &alterations[at];
            user.to_string()
        };
        outcome
            .into_iter()
            .map(|(at, result)| (user_at(at), code(result)))
            .collect()
    }

    fn all(image: &MetadataImage) -> Vec<(String, i8, i32)> {
        let credentials = image.scram_credentials();
        credentials
            .map(|(user, mechanism, iterations)| (user.to_owned(), mechanism, iterations))
            .collect()
    }

    #[test]
    fn credentials_are_set_replaced_and_deleted() {
        let mut image = MetadataImage::new("c");
        let done = |user: &str| (user.to_owned(), None);
        let first = [set("bea", 1, 4096), set("ann", 2, 16384)];
        assert_eq!(run(&mut image, &first), [done("ann"), done("bea")]);
        assert_eq!(run(&mut image, &[set("ann", 1, 8192)]), [done("ann")]);
        assert_eq!(run(&mut image, &[set("ann", 1, 5000)]), [done("ann")]);
        let held = [("ann", 1, 5000), ("ann", 2, 16384), ("bea", 1, 4096)];
        assert_eq!(
            all(&image),
            held.map(|(user, mechanism, times)| (user.to_owned(), mechanism, times))
        );
        let mut again = MetadataImage::new("c");
        apply(&mut again, &image.records());
        assert_eq!(again, image, "snapshots contain credentials");
        let removed = [remove("ann", 2), set("bea", 2, 4096)];
        assert_eq!(run(&mut image, &removed), [done("ann"), done("bea")]);
        let held = [("ann", 1, 5000), ("bea", 1, 4096), ("bea", 2, 4096)];
        assert_eq!(
            all(&image),
            held.map(|(user, mechanism, times)| (user.to_owned(), mechanism, times))
        );
    }

    #[test]
    fn both_mechanisms_of_a_user_are_altered_together() {
        let mut image = MetadataImage::new("c");
        let done = [("ann".to_owned(), None)];
        let both = [set("ann", 1, 8192), set("ann", 2, 4096)];
        assert_eq!(run(&mut image, &both), done);
        assert_eq!(all(&image).len(), 2);
        let half = [remove("ann", 1), remove("ann", 2), set("ann", 2, 4096)];
        let twice = [("ann".to_owned(), Some(ErrorCode::DuplicateResource))];
        assert_eq!(run(&mut image, &half), twice);
        let malformed = [remove("ann", 1), set("ann", 2, 1)];
        let too_few = [("ann".to_owned(), Some(ErrorCode::UnacceptableCredential))];
        assert_eq!(run(&mut image, &malformed), too_few);
        assert_eq!(all(&image).len(), 2, "nothing was changed");
        assert_eq!(
            run(&mut image, &[remove("ann", 1), set("ann", 2, 5000)]),
            done
        );
        assert_eq!(all(&image), [("ann".to_owned(), 2, 5000)]);
        run(&mut image, &[set("ann", 1, 4096)]);
        assert_eq!(run(&mut image, &[remove("ann", 1), remove("ann", 2)]), done);
        assert_eq!(all(&image), []);
    }

    #[test]
    fn invalid_alterations_are_refused() {
        use ErrorCode as E;
        let mut image = MetadataImage::new("c");
        let mut rejected = |alteration: ScramAlteration| run(&mut image, &[alteration])[0].1;
        assert_eq!(rejected(set("", 1, 4096)), Some(E::UnacceptableCredential));
        assert_eq!(
            rejected(set("ann", 0, 1)),
            Some(E::UnsupportedSaslMechanism)
        );
        assert_eq!(
            rejected(remove("ann", 3)),
            Some(E::UnsupportedSaslMechanism)
        );
        assert_eq!(
            rejected(set("ann", 1, 4095)),
            Some(E::UnacceptableCredential)
        );
        assert_eq!(
            rejected(set("ann", 2, 16385)),
            Some(E::UnacceptableCredential)
        );
        assert_eq!(rejected(remove("ann", 1)), Some(E::ResourceNotFound));
        let empty = SaltedPassword {
            salted_password: b"",
            ..SALTED
        };
        let empty = ScramAlteration::Set("ann".into(), credential("ann", 1, &empty));
        assert_eq!(rejected(empty), Some(E::UnknownServerError));
        assert_eq!(rejected(set("ann", 1, 4096)), None);
        let twice = [
            remove("ann", 1),
            remove("ghost", 1),
            set("ann", 1, 4096),
            set("ghost", 2, 4096),
            set("bea", 1, 4096),
        ];
        assert_eq!(
            run(&mut image, &twice),
            [
                ("ann".to_owned(), Some(E::DuplicateResource)),
                ("bea".to_owned(), None),
                ("ghost".to_owned(), Some(E::ResourceNotFound)),
            ]
        );
        assert_eq!(all(&image).len(), 2, "ann's credentials are unchanged");
    }
}
