//! One core's runtime: the only crate that makes system calls on the data path.
//!
//! A [`Runtime`] belongs to the thread that created it and owns one io_uring (or one epoll if
//! io_uring is not available: see [`KernelIoInterfaceKind`]), one queue of tasks, the timers and a pool of
//! buffers. It must not know Kafka, partitions or requests.
//!
//! One turn of the loop: run the ready tasks; then those that wait for the end of the turn
//! ([`yield_to_end_of_turn`]); then submit their operations and collect completions with a single
//! system call, sleeping there if no task is ready.
//!
//! Invariants:
//! - Memory and descriptors given to the kernel stay in the slab of operations in flight until the
//!   operation is completed, even if its future was dropped before.
//! - Futures are local to their thread; only wakers, mailboxes, files and offloaded closures cross
//!   threads.
//! - A runtime's thread does not wait for a disk, and nothing that waits for one disk delays what is
//!   done for another ([`MountedFileSystem`]).
//! - The work of a turn is limited in time, and the work of a stream in one poll is limited in
//!   bytes.

#[cfg(not(all(target_os = "linux", target_pointer_width = "64")))]
compile_error!("ring runs on 64-bit Linux only: it is built on io_uring and epoll");

mod activity;
pub mod affinity;
mod allocator;
pub mod buffer;
mod cross_thread;
mod descriptor;
mod disk;
mod driver;
pub mod event;
mod executor;
pub mod file;
pub mod file_limit;
mod file_map;
mod file_system;
mod host_names;
mod in_flight;
mod io_interface;
pub mod mailbox;
pub mod net;
mod offload;
mod page_cache;
mod pending_writes;
mod priority;
pub mod program_pages;
pub mod rate_limiter;
mod read_ahead;
mod send_chunks;
pub mod signal;
mod task;
pub mod timer;
mod uring_setup;
mod write;

pub use activity::{RuntimeBusyTime, RuntimeHeartbeat, busy_time};
pub use allocator::CachingAllocator;
pub use disk::{DiskCallKind, MountedFileSystem, PendingWrite};
pub use executor::{
    Runtime, RuntimeOptions, spawn, tasks_spawned, until_next_turn, yield_now, yield_to_end_of_turn,
};
pub use file_map::MappedFile;
pub use io_interface::KernelIoInterfaceKind;
pub use offload::{
    LowPriorityThreadPool, block_on, compute, cores, offload, offload_concurrent, offload_remote,
    start_spare_thread,
};
pub use page_cache::write_back_and_evict;
pub use priority::set_background_policy;
pub use uring_setup::UringSetupError;
