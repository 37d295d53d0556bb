//! Random bytes from the operating system, for salts, nonces and jitter.

pub fn random_bytes(count: usize) -> Vec<u8> {
    let mut bytes = vec![0; count];
    getrandom::fill(&mut bytes).expect("the kernel has random numbers");
    bytes
}
