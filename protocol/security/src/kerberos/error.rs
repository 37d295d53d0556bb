//! Why a call of the Kerberos library has failed, and whether another attempt may succeed.

use std::fmt::Display;

/// The library numbers the errors of RFC 4120, and then its own, from here.
const FIRST_CODE: i32 = -1_765_328_384;
const CLIENT_UNKNOWN: i32 = FIRST_CODE + 6;
const SERVICE_UNKNOWN: i32 = FIRST_CODE + 7;
const CLIENT_NOT_YET_VALID: i32 = FIRST_CODE + 21;
const PREAUTHENTICATION_FAILED: i32 = FIRST_CODE + 24;
const KDC_UNAVAILABLE: i32 = FIRST_CODE + 29;
const WRONG_KEY: i32 = FIRST_CODE + 31;
const TICKET_EXPIRED: i32 = FIRST_CODE + 32;
const TICKET_NOT_YET_VALID: i32 = FIRST_CODE + 33;
const REPLAY: i32 = FIRST_CODE + 34;
const OTHER_SERVICE: i32 = FIRST_CODE + 35;
const CLOCK_SKEW: i32 = FIRST_CODE + 37;
const UNKNOWN_PATH: i32 = FIRST_CODE + 43;
const KEY_VERSION_MISSING: i32 = FIRST_CODE + 44;
const KDC_UNREACHABLE: i32 = FIRST_CODE + 156;
const KEY_NOT_FOUND: i32 = FIRST_CODE + 181;
const CANNOT_PREAUTHENTICATE: i32 = FIRST_CODE + 210;
const KDC_NOT_RESOLVED: i32 = FIRST_CODE + 220;

/// A failure with its cause. The text may have names that a client has sent, but no key.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct KerberosError {
    /// The library's code; 0 if it has reported none.
    code: i32,
    message: String,
}

impl KerberosError {
    pub(super) fn new(message: impl Into<String>) -> Self {
        let message = message.into();
        Self { code: 0, message }
    }

    pub(super) fn of_library(code: i32, text: &str) -> Self {
        let advice = match code {
            CLOCK_SKEW | TICKET_NOT_YET_VALID => ": compare the clocks of client, server and KDC",
            TICKET_EXPIRED => ": the client needs a new ticket, or a clock is wrong",
            CLIENT_UNKNOWN => ": check the option principal of the login module",
            SERVICE_UNKNOWN => ": check the service's name, and the host name that clients use",
            PREAUTHENTICATION_FAILED | WRONG_KEY => ": the key tab may have an old key",
            KEY_VERSION_MISSING => ": the key was changed, and the key tab or the ticket is older",
            UNKNOWN_PATH => {
                ": list the realms that it has passed in the section capaths of krb5.conf"
            }
            libc::EAGAIN => ": DNS has failed for the name of a KDC",
            libc::EINVAL => ": a value in krb5.conf may be malformed",
            _ => "",
        };
        let message = format!("{text}{advice}");
        Self { code, message }
    }

    /// Another call has waited too long for the KDC.
    pub(super) fn of_silent_kdc() -> Self {
        Self::of_library(KDC_UNREACHABLE, "the KDC does not respond")
    }

    /// The KDC has seen a wrong key, now or earlier.
    pub(super) fn of_rejected_key() -> Self {
        Self::of_library(PREAUTHENTICATION_FAILED, "Preauthentication failed")
    }

    /// Says what has failed.
    pub(super) fn during(self, what: impl Display) -> Self {
        let message = format!("{what}: {}", self.message);
        Self { message, ..self }
    }

    /// Says what follows from it.
    pub(super) fn with_note(self, note: impl Display) -> Self {
        let message = format!("{}; {note}", self.message);
        Self { message, ..self }
    }

    /// Whether the same login may succeed later. Kafka counts a replay too, since a client whose connections
    /// begin in the same microsecond looks like one.
    pub fn is_transient(&self) -> bool {
        self.is_of_absent_kdc()
            || [CLIENT_NOT_YET_VALID, REPLAY, TICKET_NOT_YET_VALID].contains(&self.code)
    }

    /// The library tries no further KDC once DNS has failed for one, and reports that as `EAGAIN`.
    pub(super) fn is_of_absent_kdc(&self) -> bool {
        [
            KDC_NOT_RESOLVED,
            KDC_UNAVAILABLE,
            KDC_UNREACHABLE,
            libc::EAGAIN,
        ]
        .contains(&self.code)
    }

    /// Whether the KDC has chosen a key that the key tab lacks. It has then seen no wrong key.
    pub(super) fn is_of_missing_key(&self) -> bool {
        [CANNOT_PREAUTHENTICATE, KEY_NOT_FOUND].contains(&self.code)
    }

    /// Whether the KDC has seen a wrong key.
    pub(super) fn counts_toward_lockout(&self) -> bool {
        self.code == PREAUTHENTICATION_FAILED
    }

    /// The library passes on the numbers of system calls' errors.
    pub(super) fn is_of_file(&self) -> bool {
        use libc::{EACCES, EDQUOT, EIO, ELOOP, ENOENT, ENOSPC, ENOTDIR, EPERM, EROFS};
        [
            EACCES, EDQUOT, EIO, ELOOP, ENOENT, ENOSPC, ENOTDIR, EPERM, EROFS,
        ]
        .contains(&self.code)
    }

    pub(super) fn is_of_other_service(&self) -> bool {
        self.code == OTHER_SERVICE
    }

    pub(super) fn is_unknown_service(&self) -> bool {
        self.code == SERVICE_UNKNOWN
    }
}
