//! Lends a random number generator to `threshold_crypto`, which has its own version of `rand`.

use threshold_crypto::rand::{Error, RngCore};

/// Forwards each call as it is, because a ceremony derives its polynomials again from a stored seed.
pub(super) struct RngAdapter<R>(pub(super) R);

impl<R: rand::Rng> RngCore for RngAdapter<R> {
    fn next_u32(&mut self) -> u32 {
        self.0.next_u32()
    }

    fn next_u64(&mut self) -> u64 {
        self.0.next_u64()
    }

    fn fill_bytes(&mut self, bytes: &mut [u8]) {
        self.0.fill_bytes(bytes);
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Error> {
        self.0.fill_bytes(bytes);
        Ok(())
    }
}
