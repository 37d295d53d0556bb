//! Decides on delegation tokens (KIP-48, KIP-373): creation, renewal and expiry.
//!
//! A token is its record; principals are texts such as `User:ann`. The HMAC is the caller's: it
//! finds a token's id by it. Where Kafka's two modes differ, the image's mode counts.

use std::borrow::Cow;

use protocol::error::ErrorCode;
use protocol::ids::TimestampMs;

use crate::decision::{ApiError, MetadataRecordsAndResponse};
use crate::image::{METADATA_VERSION, MetadataImage};
use crate::record::{DelegationTokenRecord, MetadataRecord, RemoveDelegationTokenRecord};

/// A token, as it is stored.
pub type DelegationToken = DelegationTokenRecord<'static>;

/// The names of all tokens must fit into one response of ZooKeeper, which may have 1 MiB.
const TOKENS_MAX: usize = 30_000;
/// One user cannot keep all others from getting tokens.
const TOKENS_OF_REQUESTER_MAX: usize = 10_000;
/// The size of a token's owner, requester and renewers together.
const PRINCIPALS_BYTES_MAX: usize = 4096;
/// The number of a token's renewers.
pub const RENEWERS_MAX: usize = 100;
/// The number of expired tokens that one decision removes.
const REMOVED_TOGETHER_MAX: usize = 1000;
/// The level of `metadata.version` that has records for tokens: 3.6-IV2.
pub const RECORDS_SINCE: i16 = 14;

/// The settings `delegation.token.max.lifetime.ms` and `delegation.token.expiry.time.ms`.
#[derive(Clone, Copy, Debug)]
pub struct DelegationTokenLifetimeConfig {
    /// The time from a token's creation after which it cannot be renewed.
    pub total_ms_max: i64,
    /// The time for which a token is valid without renewal.
    pub renewal_ms: i64,
}

/// The content of a CreateDelegationToken request, with the id for its token.
pub struct NewDelegationToken {
    /// A random id.
    pub id: String,
    /// The principal that logins with the token have.
    pub owner: String,
    /// The principal that has sent the request.
    pub requester: String,
    /// The principals that may renew and expire it, besides its owner.
    pub renewers: Vec<String>,
    /// The longest lifetime; that of the settings unless it is positive.
    pub lifetime_ms_max: i64,
}

/// A request that changes when a token expires. The periods begin now.
#[derive(Clone, Copy, Debug)]
pub enum DelegationTokenRenewOrExpire {
    /// RenewDelegationToken. A negative period is the default.
    Renew {
        /// The time from now until the expiry.
        period_ms: i64,
    },
    /// ExpireDelegationToken. A negative period removes the token.
    Expire {
        /// The time from now until the expiry.
        period_ms: i64,
    },
}

/// Creates a token. The error has a message for the log if a limit is reached.
pub fn create(
    image: &MetadataImage,
    lifetimes: DelegationTokenLifetimeConfig,
    new: &NewDelegationToken,
    now: TimestampMs,
) -> Result<MetadataRecordsAndResponse<DelegationToken>, ApiError> {
    check_supported(image)?;
    check_limits(image, new)?;
    let lifetime_ms = match new.lifetime_ms_max {
        ..=0 => lifetimes.total_ms_max,
        requested => requested.min(lifetimes.total_ms_max),
    };
    let token = DelegationToken {
        owner: new.owner.clone().into(),
        requester: new.requester.clone().into(),
        renewers: new.renewers.iter().cloned().map(Cow::Owned).collect(),
        issue_timestamp: now.0,
        max_timestamp: now.0.saturating_add(lifetime_ms),
        expiration_timestamp: now.0.saturating_add(lifetime_ms.min(lifetimes.renewal_ms)),
        token_id: new.id.clone().into(),
    };
    Ok(MetadataRecordsAndResponse {
        records: vec![MetadataRecord::DelegationToken(token.clone())],
        outcome: token,
    })
}

/// Renews or expires a token for `principal`. The outcome is the time at which it expires.
pub fn change_expiry(
    image: &MetadataImage,
    lifetimes: DelegationTokenLifetimeConfig,
    (token_id, principal): (&str, &str),
    change: DelegationTokenRenewOrExpire,
    now: TimestampMs,
) -> Result<MetadataRecordsAndResponse<TimestampMs>, ApiError> {
    check_supported(image)?;
    let token = image.delegation_token(token_id);
    let token = token.ok_or(ApiError::silent(ErrorCode::DelegationTokenNotFound))?;
    let is_kraft = !image.is_of_zookeeper();
    let check_expiry = || match is_expired(token, now) {
        true => Err(ApiError::silent(ErrorCode::DelegationTokenExpired)),
        false => Ok(()),
    };
    if is_kraft && matches!(change, DelegationTokenRenewOrExpire::Renew { .. }) {
        check_expiry()?;
    }
    if token.owner != principal && !token.renewers.iter().any(|it| it == principal) {
        return Err(ApiError::silent(ErrorCode::DelegationTokenOwnerMismatch));
    }
    let period_ms = match change {
        DelegationTokenRenewOrExpire::Expire { period_ms: ..0 } => {
            return Ok(MetadataRecordsAndResponse {
                records: vec![removal(token_id)],
                outcome: now,
            });
        }
        DelegationTokenRenewOrExpire::Renew { period_ms: ..0 } => lifetimes.renewal_ms,
        DelegationTokenRenewOrExpire::Renew { period_ms: 0 } if is_kraft => lifetimes.renewal_ms,
        DelegationTokenRenewOrExpire::Renew { period_ms } if is_kraft => {
            period_ms.min(lifetimes.renewal_ms)
        }
        DelegationTokenRenewOrExpire::Renew { period_ms }
        | DelegationTokenRenewOrExpire::Expire { period_ms } => period_ms,
    };
    check_expiry()?;
    let expiration_timestamp = now.0.saturating_add(period_ms).min(token.max_timestamp);
    Ok(MetadataRecordsAndResponse {
        records: vec![MetadataRecord::DelegationToken(DelegationToken {
            expiration_timestamp,
            ..token.clone()
        })],
        outcome: TimestampMs(expiration_timestamp),
    })
}

/// Removes up to 1,000 expired tokens. The outcome is their number.
pub fn remove_expired(
    image: &MetadataImage,
    now: TimestampMs,
) -> MetadataRecordsAndResponse<usize> {
    let expired = image.delegation_tokens().filter(|it| is_expired(it, now));
    let records = expired.take(REMOVED_TOGETHER_MAX);
    let records: Vec<_> = records.map(|token| removal(&token.token_id)).collect();
    let outcome = records.len();
    MetadataRecordsAndResponse { records, outcome }
}

/// The last moment at which a token is valid.
pub fn expires_at(token: &DelegationToken) -> TimestampMs {
    TimestampMs(token.expiration_timestamp.min(token.max_timestamp))
}

/// Whether a token is no longer valid. It stays in the image until it is removed.
pub fn is_expired(token: &DelegationToken, now: TimestampMs) -> bool {
    expires_at(token).0 < now.0
}

/// The owner, the requester and the renewers of a token, who may all describe it.
pub fn principals(token: &DelegationToken) -> impl Iterator<Item = &str> {
    let all = [&token.owner, &token.requester].into_iter();
    all.chain(&token.renewers).map(|principal| &**principal)
}

/// The record that removes a token.
pub fn removal(token_id: &str) -> MetadataRecord {
    MetadataRecord::RemoveDelegationToken(RemoveDelegationTokenRecord {
        token_id: token_id.to_owned().into(),
    })
}

fn check_supported(image: &MetadataImage) -> Result<(), ApiError> {
    match image.feature(METADATA_VERSION) {
        Some(..RECORDS_SINCE) => Err(ApiError::new(
            ErrorCode::UnsupportedVersion,
            "delegation tokens need metadata.version 3.6-IV2",
        )),
        _ => Ok(()),
    }
}

fn check_limits(image: &MetadataImage, new: &NewDelegationToken) -> Result<(), ApiError> {
    let principals = [&new.owner, &new.requester]
        .into_iter()
        .chain(&new.renewers);
    let tokens = image.delegation_tokens();
    let reason = if principals.map(String::len).sum::<usize>() > PRINCIPALS_BYTES_MAX {
        format!("its principals have more than {PRINCIPALS_BYTES_MAX} bytes")
    } else if new.renewers.len() > RENEWERS_MAX {
        format!("it has more than {RENEWERS_MAX} renewers")
    } else if tokens.len() >= TOKENS_MAX {
        format!("the cluster has {TOKENS_MAX} tokens")
    } else if tokens.filter(|it| it.requester == new.requester).count() >= TOKENS_OF_REQUESTER_MAX {
        format!("the requester has {TOKENS_OF_REQUESTER_MAX} tokens")
    } else {
        return Ok(());
    };
    Err(ApiError::new(ErrorCode::PolicyViolation, reason))
}

#[cfg(test)]
mod tests {
    use super::DelegationTokenRenewOrExpire::{Expire, Renew};
    use super::*;
    use crate::record::feature_record;
    use crate::testing::apply;

    const LIFETIMES: DelegationTokenLifetimeConfig = DelegationTokenLifetimeConfig {
        total_ms_max: 700,
        renewal_ms: 100,
    };

    fn new(lifetime_ms_max: i64) -> NewDelegationToken {
        NewDelegationToken {
            id: "t".into(),
            owner: "User:owner".into(),
            requester: "User:requester".into(),
            renewers: vec!["User:renewer".into()],
            lifetime_ms_max,
        }
    }

    /// An image of KRaft at a level, or of ZooKeeper, with a token from 1000 that expires at 1100.
    fn image(level: Option<i16>) -> MetadataImage {
        let mut image = MetadataImage::new("c");
        let created = create(&image, LIFETIMES, &new(-1), TimestampMs(1000));
        apply(&mut image, &created.unwrap().records);
        let level = level.map(|level| feature_record(METADATA_VERSION, level));
        apply(&mut image, level.as_slice());
        image
    }

    #[test]
    fn lifetimes_are_limited_by_the_settings() {
        for (requested, expiry, max) in [(0, 1100, 1700), (50, 1050, 1050), (i64::MAX, 1100, 1700)]
        {
            let created = create(&image(None), LIFETIMES, &new(requested), TimestampMs(1000));
            let token = created.unwrap().outcome;
            assert_eq!(
                (token.expiration_timestamp, token.max_timestamp),
                (expiry, max)
            );
        }
    }

    #[test]
    fn expiry_changes_as_in_each_mode_of_kafka() {
        let mismatch = Err(ErrorCode::DelegationTokenOwnerMismatch);
        let expired = Err(ErrorCode::DelegationTokenExpired);
        let (renew, expire) = (
            |period_ms| Renew { period_ms },
            |period_ms| Expire { period_ms },
        );
        for (user, change, now, zookeeper, kraft) in [
            ("owner", renew(-1), 1100, Ok(1200), Ok(1200)),
            ("renewer", renew(0), 1050, Ok(1050), Ok(1150)),
            ("renewer", renew(i64::MAX), 1050, Ok(1700), Ok(1150)),
            ("requester", renew(1), 1050, mismatch, mismatch),
            ("owner", renew(1), 1101, expired, expired),
            ("other", renew(1), 1101, mismatch, expired),
            ("owner", expire(300), 1050, Ok(1350), Ok(1350)),
            ("owner", expire(0), 1101, expired, expired),
            ("renewer", expire(-1), 1101, Ok(1101), Ok(1101)),
            ("other", expire(-1), 1101, mismatch, mismatch),
        ] {
            for (level, expected) in [(None, zookeeper), (Some(21), kraft)] {
                let principal = format!("User:{user}");
                let (image, now) = (image(level), TimestampMs(now));
                let decision = change_expiry(&image, LIFETIMES, ("t", &principal), change, now);
                let result = decision.map(|it| it.outcome.0).map_err(|it| it.code);
                assert_eq!(result, expected, "{user} {change:?} {level:?}");
            }
        }
    }

    #[test]
    fn only_expired_tokens_are_removed() {
        let mut image = image(None);
        assert_eq!(remove_expired(&image, TimestampMs(1100)).outcome, 0);
        let removed = remove_expired(&image, TimestampMs(1101));
        apply(&mut image, &removed.records);
        assert_eq!((removed.outcome, image.delegation_tokens().len()), (1, 0));
    }

    #[test]
    fn limits_and_old_metadata_versions_reject_tokens() {
        let error = |image: &MetadataImage, new: &NewDelegationToken| {
            let created = create(image, LIFETIMES, new, TimestampMs(0));
            created.err().map(|error| error.code)
        };
        assert_eq!(
            error(&image(Some(13)), &new(0)),
            Some(ErrorCode::UnsupportedVersion)
        );
        let mut image = image(None);
        for renewers in [vec!["User:r".into(); 101], vec!["r".repeat(4096)]] {
            let large = NewDelegationToken { renewers, ..new(0) };
            assert_eq!(error(&image, &large), Some(ErrorCode::PolicyViolation));
        }
        let first = image.delegation_token("t").unwrap().clone();
        for number in 1..TOKENS_OF_REQUESTER_MAX {
            let copy = DelegationToken {
                token_id: number.to_string().into(),
                ..first.clone()
            };
            image.apply(&MetadataRecord::DelegationToken(copy)).unwrap();
        }
        assert_eq!(error(&image, &new(0)), Some(ErrorCode::PolicyViolation));
        let of_other = NewDelegationToken {
            requester: "User:other".into(),
            ..new(0)
        };
        assert_eq!(error(&image, &of_other), None);
    }
}
