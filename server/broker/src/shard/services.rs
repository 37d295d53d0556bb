//! Holds the services that other modules of the server keep on each shard: one value of each type. This way
//! the shard does not depend on them. `server/start/shard_service_list` has the list.

use std::any::{Any, type_name};
use std::rc::Rc;

/// A type of which every shard has a value in every mode. `server/start/shard_service_list` must list it.
pub trait PerShardService: 'static {}

/// A type that only some shards have. Their service is an `Option` of it.
pub trait OptionalService: 'static {}

impl<T: OptionalService> PerShardService for Option<T> {}
impl<T: OptionalService> OptionalService for Rc<T> {}

/// A shard's services, looked up by type.
#[derive(Default)]
pub struct PerShardServiceRegistry(Vec<Box<dyn Any>>);

impl PerShardServiceRegistry {
    #[must_use]
    pub fn with<T: PerShardService>(mut self, service: T) -> PerShardServiceRegistry {
        self.0.push(Box::new(service));
        self
    }

    /// Returns the service of a type. Panics if the shard was built without it.
    pub fn get<T: PerShardService>(&self) -> &T {
        let found = self.0.iter().find_map(|service| service.downcast_ref());
        found.unwrap_or_else(|| panic!("{} is missing on this shard", type_name::<T>()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl PerShardService for u8 {}
    impl PerShardService for &'static str {}

    #[test]
    fn each_type_has_its_value() {
        let services = PerShardServiceRegistry::default().with(7_u8).with("text");
        assert_eq!(
            (services.get::<u8>(), services.get::<&str>()),
            (&7, &"text")
        );
    }
}
