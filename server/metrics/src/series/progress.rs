//! The rows of the progress of groups.

/// Defines the table from the given rows, followed by these and those of `dead_letters`.
macro_rules! append_to {
    ($($rows:tt)*) => { dead_letters::append_to! {
        $($rows)*
        GroupLagSeconds = gauge("chiplog_group_lag_seconds"), [group, topic],
            "Time since the oldest record was written that a group has not committed.";
        GroupLagIsLowerBound = gauge("chiplog_group_lag_seconds_is_lower_bound"), [group, topic],
            "1 if that time may be longer, as after a restart of the group's coordinator.";
        GroupWriteRate = gauge("chiplog_group_written_records_per_second"), [group, topic],
            "Records that the group's partitions have got per second, in the last minute.";
        GroupReadRate = gauge("chiplog_group_read_records_per_second"), [group, topic],
            "Records that the group has committed per second, in the last minute.";
        GroupCatchUpSeconds = gauge("chiplog_group_catch_up_seconds"), [group, topic],
            "Time until the lag is gone at these rates. There is no sample while the lag does not shrink.";
    } };
}
pub(super) use append_to;
