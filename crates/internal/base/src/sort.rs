//! Sorting with little machine code, for everything but the produce and fetch paths.
//!
//! The standard library compiles its stable sort, about 8 KiB, once for every comparison closure, and once for every
//! iterator that is collected into a `BTreeMap` or `BTreeSet`. The methods here give the same results with one copy.

use std::cmp::Ordering;

/// The stable sorts of a slice.
pub trait StableSort<T> {
    /// Like `sort_by`.
    fn stable_sort_by(&mut self, compare: impl FnMut(&T, &T) -> Ordering);

    /// Like `sort_by_key`.
    fn stable_sort_by_key<K: Ord>(&mut self, mut key: impl FnMut(&T) -> K) {
        self.stable_sort_by(|a, b| key(a).cmp(&key(b)));
    }

    /// Like `sort`.
    fn stable_sort(&mut self)
    where
        T: Ord,
    {
        self.stable_sort_by(T::cmp);
    }
}

impl<T> StableSort<T> for [T] {
    fn stable_sort_by(&mut self, mut compare: impl FnMut(&T, &T) -> Ordering) {
        let swaps = swaps(self.len(), &mut |a, b| compare(&self[a], &self[b]));
        for (to, from) in swaps.into_iter().enumerate() {
            self.swap(to, from);
        }
    }
}

/// Returns, for each position in turn, the position to swap it with in order to sort `len` elements.
#[inline(never)]
fn swaps(len: usize, compare: &mut dyn FnMut(usize, usize) -> Ordering) -> Vec<usize> {
    let mut order: Vec<usize> = (0..len).collect();
    order.sort_by(|a, b| compare(*a, *b));
    // Where each element is after the swaps so far, and which element is at each position.
    let (mut position, mut element): (Vec<usize>, Vec<usize>) = (0..len).map(|at| (at, at)).unzip();
    for (to, wanted) in order.iter_mut().enumerate() {
        let (from, displaced) = (position[*wanted], element[to]);
        (position[displaced], element[from], *wanted) = (from, displaced, from);
    }
    order
}

/// Collecting into a `BTreeMap` or a `BTreeSet`.
pub trait CollectBTree: Iterator + Sized {
    /// Like `collect`, but inserts the items one by one. The last value of a key is kept.
    fn collect_btree<C: FromIterator<Self::Item> + Extend<Self::Item> + Default>(self) -> C {
        let mut tree = C::default();
        tree.extend(self);
        tree
    }
}

impl<I: Iterator> CollectBTree for I {}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::random::Random;

    #[test]
    fn results_are_those_of_the_standard_library() {
        let mut random = Random::new(7);
        for len in 0..200 {
            let mut items: Vec<_> = (0..len).map(|index| (random.below(20), index)).collect();
            let tree: BTreeMap<_, _> = items.iter().copied().collect_btree();
            assert_eq!(tree, items.iter().copied().collect());
            let mut expected = items.clone();
            expected.sort_by_key(|item| item.0);
            items.stable_sort_by_key(|item| item.0);
            assert_eq!(items, expected);
        }
    }
}
