//! Estimates how many states of a pattern's automaton can be active at once. Each byte of a text may cost that many.
//!
//! That is the size of the pattern with its counted repetitions written out, except where `^` fixes the position.

const MAX_WIDTH: usize = 1 << 24;
const MAX_DEPTH: usize = 64;

#[derive(Clone, Copy)]
struct Part {
    size: usize,
    width: usize,
    has_one_length: bool,
}

pub(super) fn of(pattern: &str) -> usize {
    let mut rest = pattern;
    let part = alternatives(&mut rest, false, 0).filter(|_| rest.is_empty());
    // Any number may be a count that applies to the whole pattern.
    let crude = || {
        let numbers = pattern.split(|next: char| !next.is_ascii_digit()).filter_map(|it| it.parse().ok());
        numbers.fold(pattern.len(), |size, count: usize| size.saturating_mul(count.max(1)))
    };
    part.map_or_else(crude, |part| part.width).clamp(1, MAX_WIDTH)
}

/// Reads up to a closing parenthesis. `starts_once` is whether this part is entered at only one position of the text.
/// Returns `None` for rare syntax, such as flags.
fn alternatives(rest: &mut &str, starts_once: bool, depth: usize) -> Option<Part> {
    let mut all = sequence(rest, starts_once, depth)?;
    while skip(rest, "|") {
        let next = sequence(rest, starts_once, depth)?;
        all = Part { size: all.size + next.size, width: all.width + next.width, has_one_length: false };
    }
    Some(all)
}

fn sequence(rest: &mut &str, mut starts_once: bool, depth: usize) -> Option<Part> {
    let mut all = Part { size: 0, width: 0, has_one_length: true };
    starts_once |= skip(rest, "^");
    while !rest.is_empty() && !rest.starts_with(['|', ')']) {
        let mut part = atom(rest, starts_once, depth)?;
        while let Some((copies, is_exact)) = quantifier(rest) {
            part.size = part.size.saturating_mul(copies).min(MAX_WIDTH);
            if !(starts_once && part.has_one_length) {
                part.width = part.size;
            }
            part.has_one_length &= is_exact;
        }
        all.size = MAX_WIDTH.min(all.size + part.size);
        all.width =
            if starts_once { all.width.max(part.width) } else { MAX_WIDTH.min(all.width + part.width) };
        all.has_one_length &= part.has_one_length;
        starts_once &= part.has_one_length;
    }
    Some(all)
}

fn atom(rest: &mut &str, starts_once: bool, depth: usize) -> Option<Part> {
    match take(rest)? {
        '(' => {
            let is_known =
                ["?:", "?=", "?!", "?<"].iter().any(|kind| skip(rest, kind)) || !rest.starts_with('?');
            if !is_known || depth == MAX_DEPTH {
                return None;
            }
            let group = alternatives(rest, starts_once, depth + 1)?;
            return skip(rest, ")").then_some(group);
        }
        '[' if rest.starts_with(']') || rest.starts_with("^]") => return None,
        '[' => loop {
            match take(rest)? {
                '\\' => _ = take(rest)?,
                '[' => return None,
                ']' => break,
                _ => {}
            }
        },
        '\\' => _ = take(rest)?,
        _ => {}
    }
    Some(Part { size: 1, width: 1, has_one_length: true })
}

/// Returns how many copies of the atom the automaton has, and whether it matches exactly that many.
fn quantifier(rest: &mut &str) -> Option<(usize, bool)> {
    if ["*", "+", "?"].iter().any(|sign| skip(rest, sign)) {
        return Some((1, false));
    }
    let inside = rest.strip_prefix('{')?;
    let (counts, after) = inside.split_at(inside.find(|next| !matches!(next, '0'..='9' | ',' | ' '))?);
    *rest = after.strip_prefix('}')?;
    let copies = counts.split(',').filter_map(|count| count.trim().parse().ok()).fold(1, usize::max);
    Some((copies, !counts.contains(',')))
}

fn skip(rest: &mut &str, prefix: &str) -> bool {
    rest.strip_prefix(prefix).map(|after| *rest = after).is_some()
}

fn take(rest: &mut &str) -> Option<char> {
    let next = rest.chars().next()?;
    *rest = &rest[next.len_utf8()..];
    Some(next)
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_counted_repetition_is_wide_unless_its_position_is_fixed() {
        for (pattern, width) in [
            ("[ab]*a[ab]{2000}c", 2003),
            ("^[ab]*a[ab]{2000}c", 2003),
            ("^x|a{1,50}", 51),
            (r"(?:[)\]]{10}\)){20,}", 220),
            ("^(a|bb){100}", 300),
            ("^.{1,4096}$", 2),
            ("^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$", 1),
            ("(?m)^a{100}", 1100),
            ("((a{9999}){9999}){9999}", super::MAX_WIDTH),
        ] {
            assert_eq!(super::of(pattern), width, "{pattern}");
        }
    }
}
