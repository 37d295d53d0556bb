//! Broker keys for the quotas of clients.

use protocol::config_key::ConfigKey;
use protocol::config_key::ConfigType::{Class, Int};
use protocol::config_key::ConfigValidator::{Any, AtLeast};

use super::{READ_ONLY, row};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    row("quota.window.num", Int, Some("11"), AtLeast(1), READ_ONLY,
        "An idle client may use its quota of one window less than this at once: bytes, request time and connections."),
    row("quota.window.size.seconds", Int, Some("1"), AtLeast(1), READ_ONLY,
        "The length of such a window, and the longest delay for request time and connections."),
    row("controller.quota.window.num", Int, Some("11"), AtLeast(1), READ_ONLY,
        "An idle client may use its controller_mutation_rate of this many windows at once."),
    row("controller.quota.window.size.seconds", Int, Some("1"), AtLeast(1), READ_ONLY,
        "The length of such a window."),
    row("client.quota.callback.class", Class, None, Any, READ_ONLY,
        "Accepted without effect. A Java class that sets quotas cannot be loaded: only the stored quotas apply."),
];
