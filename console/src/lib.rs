//! The console: its pages, and the data that they request.
