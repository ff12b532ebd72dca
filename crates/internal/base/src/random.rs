//! A seeded pseudo-random number generator, for reproducible runs.
//!
//! Tests and simulations identify their runs by seed, so the generated sequence must never change.

/// Advances `state` and returns the next 64 bits of SplitMix64. Not cryptographically secure.
#[inline]
pub fn splitmix64(state: &mut u64) -> u64 {
    *state = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let mut z = *state;
    z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    z ^ (z >> 31)
}

/// A deterministic SplitMix64 generator. Bounded values are computed with a modulo, whose bias is negligible
/// for the bounds used here.
#[derive(Debug, Clone)]
pub struct Random(u64);

impl Random {
    /// Creates a generator from a seed.
    pub fn new(seed: u64) -> Random {
        Random(seed)
    }

    /// Returns 64 random bits.
    pub fn bits(&mut self) -> u64 {
        splitmix64(&mut self.0)
    }

    /// Returns a number in `0..bound`. If `bound` is not positive, returns 0 without advancing the generator.
    pub fn below(&mut self, bound: i64) -> i64 {
        if bound <= 0 { 0 } else { (self.bits() % bound as u64) as i64 }
    }

    /// Returns an index in `0..len`, or 0 if `len` is 0.
    pub fn index(&mut self, len: usize) -> usize {
        (self.bits() % len.max(1) as u64) as usize
    }

    /// Returns `true` with a probability of 1 in `n`.
    pub fn one_in(&mut self, n: i64) -> bool {
        self.below(n) == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sequence_of_a_seed_is_splitmix64s() {
        // The first numbers of the reference implementation for the seed 1234567.
        let mut random = Random::new(1_234_567);
        let drawn: Vec<u64> = (0..3).map(|_| random.bits()).collect();
        assert_eq!(drawn, [6_457_827_717_110_365_317, 3_203_168_211_198_807_973, 9_817_491_932_198_370_423]);
    }

    #[test]
    fn numbers_are_remainders_of_the_sequence() {
        let (mut random, mut bits) = (Random::new(9), Random::new(9));
        assert_eq!(random.below(1_000), (bits.bits() % 1_000) as i64);
        assert_eq!((random.below(0), random.below(-5)), (0, 0));
        assert_eq!(random.index(7), (bits.bits() % 7) as usize, "no bound, no draw");
        assert_eq!(random.index(0), 0);
        bits.bits();
        assert_eq!(random.one_in(2), bits.bits() % 2 == 0);
    }
}
