//! The access control lists of the znodes that this broker creates: those of a Kafka broker.

use zookeeper_client::{Acl, Acls, Permission};

/// What is below these paths only the user of the brokers may read.
const SENSITIVE: [&str; 3] = [
    "/config/users",
    "/config/brokers",
    "/delegation_token/tokens",
];
/// Consumers before 0.9 write below it, without a user.
const OPEN: &str = "/consumers";

static FOR_BROKERS: [Acl; 1] = [Acl::new_const(Permission::ALL, "auth", "")];
static FOR_ALL_TO_READ: [Acl; 2] = [
    Acl::new_const(Permission::ALL, "auth", ""),
    Acl::new_const(Permission::READ, "world", "anyone"),
];

/// Returns the list of a new znode, if znodes are protected.
pub fn list(path: &str, protects_znodes: bool) -> Acls<'static> {
    if !protects_znodes || path == OPEN {
        return Acls::anyone_all();
    }
    let is_sensitive = SENSITIVE.iter().any(|root| path.starts_with(root));
    Acls::new(match is_sensitive {
        true => &FOR_BROKERS,
        false => &FOR_ALL_TO_READ,
    })
}
