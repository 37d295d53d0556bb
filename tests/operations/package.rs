//! Shows: the container image serves the users of Kafka's images and of Testcontainers, the Debian package works
//! under systemd, and log lines can be JSON.
//!
//! No container engine is needed: `image` carries out the Dockerfile in namespaces. Without root, the tests of the
//! image and of the Debian package are skipped.

mod container;
mod debian_machine;
mod image;
mod log_format;
mod long;
mod overlay_root;
mod quorum_files;
mod stateful_set;
mod testcontainers;
