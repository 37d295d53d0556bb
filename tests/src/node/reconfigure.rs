//! Changes the settings of a node for its next start, whether they are in a file or on its command line.

use std::fs;

use super::Node;
use super::command_line::kafka_properties;

impl Node {
    /// Sets a property for the next start.
    pub fn set(&mut self, key: &str, value: &str) {
        self.setup = self.setup.clone().without(key).with(key, value);
        self.rewrite_properties();
    }

    /// Removes a property that the setup has, for the next start.
    pub fn unset(&mut self, key: &str) {
        self.setup = self.setup.clone().without(key);
        self.rewrite_properties();
    }

    /// Selects this build for the next start of a node whose setup is [`Setup::older`](super::Setup::older).
    pub fn upgrade(&mut self) {
        self.setup.older = None;
    }

    /// The value of a property at the next start, if the setup has it.
    pub fn setting(&self, key: &str) -> Option<&str> {
        self.setup.value(key)
    }

    fn rewrite_properties(&self) {
        if self.setup.properties.is_some() {
            fs::remove_file(kafka_properties(self.directory.path())).expect("it was written");
        }
        self.target.prepare(&self.location(), &self.setup);
    }
}
