//! The HTTP port of a node: metrics, probes and the console.
