//! Prints messages to standard error.

/// Prints a line on standard error. It does not panic if that is closed, as after `2>&1 | head`.
#[macro_export]
macro_rules! note {
    ($($argument:tt)*) => {{
        use std::io::Write as _;
        let _ = writeln!($crate::terminal::stderr(), $($argument)*);
    }};
}
