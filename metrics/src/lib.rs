//! The series that a node exposes, their names in each naming scheme, and Prometheus's text format.
