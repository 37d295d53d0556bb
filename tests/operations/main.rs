//! What operators use: metrics, alerts, probes, the console, the tools that move replicas, and packages.
