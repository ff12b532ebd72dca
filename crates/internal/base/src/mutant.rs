//! Mutants: deliberate bugs that the simulator must detect. A state machine calls [`is`] at the place of each
//! bug.
//!
//! Only the simulator enables the `mutants` feature. Without it, [`is`] is a constant `false` and the bugs
//! are compiled out. The simulator lists all mutants.

#[cfg(feature = "mutants")]
std::thread_local! {
    static CHOSEN: std::cell::Cell<Option<&'static str>> = const { std::cell::Cell::new(None) };
}

/// Returns whether the mutant `name` is enabled on this thread.
#[cfg(feature = "mutants")]
pub fn is(name: &str) -> bool {
    CHOSEN.get() == Some(name)
}

/// Returns `false`: no mutant can be enabled without the `mutants` feature.
#[cfg(not(feature = "mutants"))]
#[inline(always)]
pub const fn is(_name: &str) -> bool {
    false
}

/// Enables the mutant `name` on this thread, replacing the previous one. `None` disables it.
#[cfg(feature = "mutants")]
pub fn choose(name: Option<&'static str>) {
    CHOSEN.set(name);
}
