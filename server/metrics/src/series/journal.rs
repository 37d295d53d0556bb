//! The rows of the journals.

/// Defines the table from the given rows, followed by these and those of `progress`.
macro_rules! append_to {
    ($($rows:tt)*) => { progress::append_to! {
        $($rows)*
        JournalSizeBytes = gauge("chiplog_journal_size_bytes"), [directory],
            "Size of the journals in a log directory; 0 while it has none.";
        JournalUsedBytes = gauge("chiplog_journal_used_bytes"), [directory],
            "Bytes of those journals that a start after a crash would replay.";
        JournalPendingBytes = gauge("chiplog_journal_pending_bytes"), [directory],
            "Bytes of those journals whose batches may not be in their segments yet.";
        JournalEntries = counter("chiplog_journal_entries_total"), [directory],
            "Writes of partitions that went to a journal.";
        JournalWrites = counter("chiplog_journal_writes_total"), [directory],
            "Writes to those journals, each for any number of partitions and shards. In a synced journal each includes a sync.";
        JournalOverflows = counter("chiplog_journal_overflows_total"), [directory],
            "Writes that went to their segments because a journal or the memory for requests was full.";
        DirectWrittenBytes = counter("chiplog_direct_written_bytes_total"), [directory],
            "Bytes that segments have got without the page cache.";
    } };
}
pub(super) use append_to;
