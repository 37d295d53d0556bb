//! The buffers in which direct writes are assembled. The node has one list of them, and a thread holds one only during a write.

use ring::buffer::{AlignedBuffer, aligned};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

const BUFFER_BYTES: usize = 8 << 20;
/// The limit of their number, unless the machine has more cores.
const COUNT_MAX: usize = 8;
const UNUSED_MAX: Duration = Duration::from_secs(5);

static BUFFERS: Mutex<Buffers> = Mutex::new(Buffers {
    unused: Vec::new(),
    in_use: 0,
});

struct Buffers {
    /// Each with the end of its last use, oldest first.
    unused: Vec<(AlignedBuffer, Instant)>,
    in_use: usize,
}

/// Lends a buffer to `call`. `None` if all are in use, or there is no memory for another.
pub(super) fn with_buffer<T>(call: impl FnOnce(&mut [u8]) -> T) -> Option<T> {
    let count_max = COUNT_MAX.max(ring::cores());
    let unused = {
        let mut all = Some(buffers()).filter(|it| it.in_use < count_max)?;
        all.in_use += 1;
        all.unused.pop()
    };
    let mut buffer = unused.map_or_else(|| aligned(BUFFER_BYTES).ok(), |it| Some(it.0));
    let result = buffer.as_deref_mut().map(call);
    let mut all = buffers();
    all.in_use -= 1;
    all.unused.extend(buffer.map(|it| (it, Instant::now())));
    result
}

/// Frees the buffers of direct writes that were not used for some seconds. Returns whether others are left.
pub fn expire_direct_buffers() -> bool {
    let mut all = buffers();
    let count = (all.unused).partition_point(|it| it.1.elapsed() >= UNUSED_MAX);
    let _expired = Vec::from_iter(all.unused.drain(..count));
    let is_left = all.in_use > 0 || !all.unused.is_empty();
    drop(all);
    is_left
}

fn buffers() -> MutexGuard<'static, Buffers> {
    BUFFERS.lock().expect("lock poisoned")
}
