//! Shows: Java's clients and chiplog's tools work over SSL and SASL_SSL with each mechanism, and end with the
//! right error if their settings are wrong.

mod java;
mod tools;
