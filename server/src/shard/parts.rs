//! Holds the services that other modules of the server keep on each shard: one value of each type. This way
//! the shard does not depend on them. `start/services` has the list.

use std::any::{Any, type_name};

/// A type of which every shard has a value in every mode. For what only some shards have it is an
/// `Option`. Only the list in `start/services` implements it, so a request for another type does not compile.
pub trait ShardPart: 'static {}

/// A shard's services, looked up by type.
#[derive(Default)]
pub struct Parts(Vec<Box<dyn Any>>);

impl Parts {
    /// Adds a service.
    #[must_use]
    pub fn with<T: ShardPart>(mut self, part: T) -> Parts {
        self.0.push(Box::new(part));
        self
    }

    /// Returns the service of a type. Panics if a test has built its shard without it.
    pub fn get<T: ShardPart>(&self) -> &T {
        let found = self.0.iter().find_map(|part| part.downcast_ref());
        found.unwrap_or_else(|| panic!("{} is missing on this shard", type_name::<T>()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl ShardPart for u8 {}
    impl ShardPart for &'static str {}

    #[test]
    fn each_type_has_its_value() {
        let parts = Parts::default().with(7_u8).with("text");
        assert_eq!((parts.get::<u8>(), parts.get::<&str>()), (&7, &"text"));
    }
}
