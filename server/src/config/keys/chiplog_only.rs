//! Broker keys that only chiplog has.

use controller::config_key::ConfigKey;
use controller::config_key::ConfigType::{Boolean, Int, List, String as Text};
use controller::config_key::ConfigValidator::{Any, AtLeast, OneOf};

use super::{READ_ONLY, row};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    row("num.shards", Int, None, AtLeast(1), READ_ONLY,
        "Threads that serve connections and partitions; one for every core if not set."),
    row("chiplog.io", Text, Some("auto"), OneOf(&["auto", "io_uring", "epoll"]), READ_ONLY,
        "The kernel's interface for input and output: `auto` takes io_uring where it is allowed, else epoll."),
    row("chiplog.segment.writes", Text, Some("async"), OneOf(&["async", "inline"]), READ_ONLY,
        "`inline` writes to ext4 and XFS on the shard's thread. That takes less CPU time, but a disk that stalls then stalls the node."),
    row("chiplog.validation", Text, Some("relaxed"), OneOf(&["none", "relaxed", "strict"]), READ_ONLY,
        "What is checked of a produced batch: `none` only lengths, `relaxed` header, CRC and counts, `strict` every record too."),
    row("chiplog.lost.log.dirs", List, Some(""), Any, READ_ONLY,
        "Ids of log directories whose records are lost: their partitions are created again, empty."),
    row("chiplog.standalone", Boolean, Some("false"), Any, READ_ONLY,
        "Starts a node without zookeeper.connect although its settings or log directories are those of a member of a cluster."),
    row("chiplog.controller.enable", Boolean, Some("true"), Any, READ_ONLY,
        "Whether this broker of a ZooKeeper cluster may be elected as its controller. At least one broker must."),
];
