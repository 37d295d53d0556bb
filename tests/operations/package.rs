//! Shows: the container image serves the users of Kafka's images and of Testcontainers, the Debian package works
//! under systemd, and log lines can be JSON.
//!
//! No container engine is needed: `image` carries out the Dockerfile in namespaces, on Debian's files and none
//! of this machine's programs. Without root, the tests of the image and of the Debian package are skipped.

mod base_image;
mod container;
mod debian_machine;
mod helm_chart;
mod image;
mod kerberos;
mod log_format;
mod long;
mod new_volumes;
mod overlay_root;
mod quorum_files;
mod scripts;
mod stateful_set;
mod testcontainers;
