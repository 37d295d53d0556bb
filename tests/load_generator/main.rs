//! The load generator of `chiplog bench run` against real nodes and clusters.
