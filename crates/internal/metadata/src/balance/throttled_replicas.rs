//! Adds moving replicas to a topic's list of throttled replicas, and removes them, without changing an operator's entries.
//!
//! The added entries lie between two markers, which name a partition that no topic has. The list itself thus shows any
//! later process what to remove, and Apache Kafka accepts it.

use std::collections::BTreeSet;

/// The topic keys for the sending and for the receiving replicas.
pub const KEYS: [&str; 2] =
    ["leader.replication.throttled.replicas", "follower.replication.throttled.replicas"];

/// The program that adds entries. Each has its own markers, because their moves can overlap.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Owner {
    /// `ottla rebalance`, `ottla node drain` and the console.
    Command,
    /// The continuous balancer.
    Balancer,
}

/// A change of a list, as an operation of IncrementalAlterConfigs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Edit {
    /// The operation's code.
    pub operation: i8,
    /// Its value.
    pub value: Option<String>,
}

const SET: i8 = 0;
const DELETE: i8 = 1;
const APPEND: i8 = 2;
const SUBTRACT: i8 = 3;

impl Owner {
    fn markers(self) -> [&'static str; 2] {
        match self {
            Owner::Command => ["2147483647:0", "2147483647:1"],
            Owner::Balancer => ["2147483646:0", "2147483646:1"],
        }
    }

    /// Returns whether `list` has entries of this owner.
    #[must_use]
    pub fn has_entries(self, list: &str) -> bool {
        entries(list).any(|entry| self.markers().contains(&entry))
    }

    /// Returns `list` with `own` in place of this owner's earlier entries, or `None` if the result is empty.
    pub fn replace<'a>(self, list: &'a str, own: impl IntoIterator<Item = &'a str>) -> Option<String> {
        let (mut all, [begin, end]) = (entries(list).collect::<Vec<_>>(), self.markers());
        if let [Some(first), Some(last)] =
            [begin, end].map(|marker| all.iter().position(|entry| *entry == marker))
            && first < last
        {
            all.drain(first..=last);
        }
        all.retain(|entry| ![begin, end].contains(entry));
        let present: BTreeSet<&str> = all.iter().copied().collect();
        let mut own =
            own.into_iter().filter(|entry| !entry.is_empty() && !present.contains(entry)).peekable();
        // The wildcard covers every replica, and must be the only entry.
        if own.peek().is_some() && !present.contains("*") {
            all.extend([begin].into_iter().chain(own).chain([end]));
        }
        (!all.is_empty()).then(|| all.join(","))
    }

    /// Returns the operation that has the effect of [`replace`](Self::replace), or `None` if there is nothing to change.
    ///
    /// `list` may be outdated when the controller gets the request. So the operation names only this owner's entries where it
    /// can: setting the whole list would bring back entries that an operator has just removed, and nobody would remove them again.
    pub fn edit<'a>(self, list: &'a str, own: impl IntoIterator<Item = &'a str>) -> Option<Edit> {
        let own: Vec<&str> = own.into_iter().filter(|entry| !entry.is_empty()).collect();
        let result = self.replace(list, own.iter().copied());
        let (before, after) = (entries(list).collect::<Vec<_>>(), result.as_deref().unwrap_or_default());
        let [begin, end] = self.markers();
        let (operation, value) = if entries(after).eq(before.iter().copied()) {
            return None;
        } else if after.is_empty() {
            (DELETE, None)
        } else if !self.has_entries(list) {
            (APPEND, Some([&[begin], &own[..], &[end]].concat().join(",")))
        } else if own.is_empty() && before.join(",") == list {
            let kept: BTreeSet<&str> = entries(after).collect();
            (
                SUBTRACT,
                Some(before.into_iter().filter(|entry| !kept.contains(entry)).collect::<Vec<_>>().join(",")),
            )
        } else {
            (SET, result)
        };
        Some(Edit { operation, value })
    }
}

fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim).filter(|entry| !entry.is_empty())
}

#[cfg(test)]
mod tests {
    use super::Owner::{Balancer, Command};
    use super::{APPEND, DELETE, SET, SUBTRACT};

    #[test]
    fn edits_name_no_entry_of_an_operator() {
        let edit = |list, own: &'static str| {
            Balancer.edit(list, own.split(',')).map(|edit| (edit.operation, edit.value.unwrap_or_default()))
        };
        let own = "2147483646:0,0:1,2147483646:1";
        let both = format!("7:1,{own}");
        assert_eq!(edit("", "0:1"), Some((APPEND, own.to_owned())));
        assert_eq!(edit("7:1", "0:1"), Some((APPEND, own.to_owned())));
        assert_eq!(edit(&both, ""), Some((SUBTRACT, own.to_owned())));
        assert_eq!(edit(own, ""), Some((DELETE, String::new())));
        for (list, own) in [("", ""), ("7:1", ""), ("*", "0:1"), (&both, "0:1")] {
            assert_eq!(edit(list, own), None, "{list}");
        }
        // No single operation both removes and adds entries.
        assert_eq!(edit(&both, "0:2"), Some((SET, both.replace("0:1", "0:2"))));
    }

    #[test]
    fn an_operators_entries_are_kept() {
        for before in ["", "7:1", "0:1", "0:2,0:1", "*"] {
            let during = Command.replace(before, ["0:1", "0:2"]).unwrap();
            assert!(
                during == "*" || during.matches("0:1").count() == 1 && during.contains("0:2"),
                "{during}"
            );
            assert_eq!(Command.replace(&during, ["0:1", "0:2"]).as_ref(), Some(&during));
            assert_eq!(Command.replace(&during, []).unwrap_or_default(), before);
        }
    }

    #[test]
    fn entries_that_others_add_during_a_move_are_kept() {
        let first = Balancer.replace("7:1", ["0:1"]).unwrap();
        let both = Command.replace(&first, ["1:1"]).unwrap() + ",8:1";
        let second = Balancer.replace(&both, []).unwrap();
        assert!(Command.has_entries(&second) && !Balancer.has_entries(&second), "{second}");
        assert_eq!(Command.replace(&second, []).unwrap(), "7:1,8:1");
        assert_eq!(Command.replace("2147483647:0,1:1,8:1", []).unwrap(), "1:1,8:1", "a marker was deleted");
    }
}
