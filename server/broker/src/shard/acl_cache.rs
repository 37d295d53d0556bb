//! The ACLs of a shard's image, with the checks that they have recently allowed. Clients repeat the same check
//! in every request, and comparing it costs less than finding the ACLs.
//!
//! Invariant: a check is remembered only with the ACLs that allowed it.

use std::cell::RefCell;
use std::net::IpAddr;
use std::rc::Rc;

use controller::acls::{AclIndex, AclOperation, AclSubject, ResourceType};

/// The number of remembered checks. One replaces another with the same hash.
const SLOTS: usize = 256;
/// The limit of a remembered check's principal and resource name together.
const NAMES_BYTES_MAX: usize = 512;

/// The ACLs that a shard has used last.
#[derive(Default)]
pub struct AclCache(RefCell<Option<Rc<CachedAcls>>>);

/// One version of the ACLs, and checks that it allows.
pub(crate) struct CachedAcls {
    pub index: AclIndex,
    allowed: RefCell<Vec<AllowedCheck>>,
}

/// All that a decision depends on, besides the ACLs and the result without ACLs, which only a restart changes.
#[derive(Clone, Copy)]
pub(crate) struct AclCheck<'a> {
    pub subject: AclSubject<'a>,
    pub operation: AclOperation,
    pub resource_type: ResourceType,
    pub name: &'a str,
}

#[derive(Clone, Default)]
struct AllowedCheck {
    /// `None` in an unused slot.
    action: Option<(IpAddr, AclOperation, ResourceType)>,
    principal: String,
    name: String,
}

impl AclCache {
    /// Returns `index`, with the remembered checks if it has not changed since the last call.
    pub(crate) fn of(&self, index: &AclIndex) -> Rc<CachedAcls> {
        let mut last = self.0.borrow_mut();
        last.take_if(|last| !last.index.is_same(index));
        let new = || {
            let (index, allowed) = (index.clone(), RefCell::default());
            Rc::new(CachedAcls { index, allowed })
        };
        last.get_or_insert_with(new).clone()
    }
}

impl CachedAcls {
    pub(crate) fn has_allowed(&self, check: AclCheck<'_>) -> bool {
        self.allowed.borrow().get(check.slot()).is_some_and(|it| {
            it.action == Some(check.action())
                && it.principal == check.subject.principal
                && it.name == check.name
        })
    }

    pub(crate) fn remember_allowed(&self, check: AclCheck<'_>) {
        if check.subject.principal.len() + check.name.len() > NAMES_BYTES_MAX {
            return;
        }
        let mut allowed = self.allowed.borrow_mut();
        allowed.resize_with(SLOTS, AllowedCheck::default);
        let slot = &mut allowed[check.slot()];
        slot.action = Some(check.action());
        check.subject.principal.clone_into(&mut slot.principal);
        check.name.clone_into(&mut slot.name);
    }
}

impl AclCheck<'_> {
    fn action(self) -> (IpAddr, AclOperation, ResourceType) {
        (self.subject.address, self.operation, self.resource_type)
    }

    /// Equal hashes only cost a decision, so the hash need not resist a client that chooses names.
    fn slot(self) -> usize {
        let host = match self.subject.address {
            IpAddr::V4(address) => address.to_bits() as usize,
            IpAddr::V6(address) => address.to_bits() as usize,
        };
        let add = |hash: usize, byte: u8| hash.wrapping_mul(31).wrapping_add(byte.into());
        let bytes = self.subject.principal.bytes().chain(self.name.bytes());
        bytes.chain([self.operation as u8]).fold(host, add) % SLOTS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check<'a>(principal: &'a str, host: u32, name: &'a str) -> AclCheck<'a> {
        let address = IpAddr::V4(host.into());
        AclCheck {
            subject: AclSubject { principal, address },
            operation: AclOperation::Write,
            resource_type: ResourceType::Topic,
            name,
        }
    }

    #[test]
    fn only_an_equal_check_with_the_same_acls_is_remembered() {
        let (shard, index) = (AclCache::default(), AclIndex::default());
        let allowed = check("User:Aa", 1, "Aa");
        assert!(!shard.of(&index).has_allowed(allowed));
        shard.of(&index).remember_allowed(allowed);
        let acls = shard.of(&index.clone());
        assert!(acls.has_allowed(allowed));

        let with_the_same_hash = [
            check("User:BB", 1, "Aa"),
            check("User:Aa", 1, "BB"),
            check("User:A", 1, "aAa"),
            check("User:Aa", 257, "Aa"),
            AclCheck {
                resource_type: ResourceType::Group,
                ..allowed
            },
        ];
        for other in with_the_same_hash {
            assert_eq!(other.slot(), allowed.slot());
            assert!(!acls.has_allowed(other));
        }
        let operation = AclOperation::Read;
        assert!(!acls.has_allowed(AclCheck {
            operation,
            ..allowed
        }));
        assert!(!shard.of(&AclIndex::default()).has_allowed(allowed));
    }
}
