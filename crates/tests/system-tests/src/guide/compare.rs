//! Compares a block's output with the guide, and a guide's blocks with those of its translation.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::markdown;

/// Checks that both texts are equal except for ids, pids, times, durations and column widths. In the guide, a
/// line `...` matches any lines, and a trailing `...` matches the rest of a line.
pub fn output(shown: &str, printed: &str) -> Result<()> {
    let wanted: Vec<String> = shown.lines().map(mask).collect();
    let got: Vec<String> = printed.lines().map(mask).collect();
    let trimmed = trim(&got);
    ensure!(
        matches(trim(&wanted), trimmed),
        "it printed\n{}\nand the guide shows\n{}",
        printed.trim_end(),
        shown.trim_end()
    );
    Ok(())
}

/// Without the empty lines at both ends.
fn trim(lines: &[String]) -> &[String] {
    let from = lines.iter().position(|line| !line.is_empty()).unwrap_or(lines.len());
    let to = lines.iter().rposition(|line| !line.is_empty()).map_or(from, |at| at + 1);
    &lines[from..to]
}

fn matches(wanted: &[String], got: &[String]) -> bool {
    match wanted.split_first() {
        None => got.is_empty(),
        Some((line, rest)) if line == "..." => (0..=got.len()).any(|skipped| matches(rest, &got[skipped..])),
        Some((line, rest)) => {
            let same = |there: &String| match line.strip_suffix("...") {
                Some(begin) => there.starts_with(begin),
                None => there == line,
            };
            got.split_first().is_some_and(|(first, left)| same(first) && matches(rest, left))
        }
    }
}

/// A line with everything that differs from run to run taken out.
fn mask(line: &str) -> String {
    let line = line.split_whitespace().collect::<Vec<_>>().join(" ");
    let in_word = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '-';
    let mut out = String::new();
    let mut rest = line.as_str();
    while let Some(first) = rest.chars().next() {
        let end = if in_word(first) {
            rest.find(|c: char| !in_word(c)).unwrap_or(rest.len())
        } else {
            rest.find(in_word).unwrap_or(rest.len())
        };
        let (word, after) = rest.split_at(end);
        out.push_str(&if in_word(first) { mask_word(word, &out, after) } else { word.to_owned() });
        rest = after;
    }
    out
}

fn mask_word(word: &str, before: &str, after: &str) -> String {
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|b| b.is_ascii_digit());
    let date = |text: &str| {
        let parts: Vec<&str> = text.split('-').collect();
        matches!(parts.as_slice(), [y, m, d] if y.len() == 4 && m.len() == 2 && digits(y) && digits(m)
            && digits(d.get(..2).unwrap_or("")))
    };
    if let Some((begin, uuid)) = word.len().checked_sub(36).and_then(|at| word.split_at_checked(at))
        && is_uuid(uuid)
    {
        return format!("{begin}UUID");
    }
    if word.len() == 22
        && !digits(word)
        && word.contains(|c: char| c.is_ascii_digit() || c.is_ascii_uppercase())
    {
        return "ID".to_owned();
    }
    if date(word) {
        return "DATE".to_owned();
    }
    let unit = after.trim_start().split(|c: char| !c.is_ascii_alphanumeric()).next().unwrap_or_default();
    let of_time = ["DATE ", "DATE", "DATE:", "N:"].iter().any(|end| before.ends_with(end));
    let timed = digits(if of_time { word.trim_end_matches('Z') } else { word })
        && (word.len() == 13
            || before.ends_with("pid ")
            || before.ends_with("N,")
            || before.ends_with("N.")
            || of_time
            || (after.starts_with([' ', '.', ':']) && (matches!(unit, "ms" | "s" | "KiB" | "MiB"))));
    let with_unit = ["ms", "s"].iter().any(|unit| word.strip_suffix(unit).is_some_and(digits));
    if timed {
        "N".to_owned()
    } else if with_unit {
        "N unit".to_owned()
    } else {
        word.to_owned()
    }
}

fn is_uuid(text: &str) -> bool {
    let parts: Vec<usize> = text.split('-').map(str::len).collect();
    parts == [8, 4, 4, 4, 12] && text.bytes().all(|b| b == b'-' || b.is_ascii_hexdigit())
}

/// Checks that a guide and its translation have the same links and the same blocks, except for comments.
pub fn translation(original: &str, translated: &str) -> Result<()> {
    let (ours, theirs) = (markdown::fences(original)?, markdown::fences(translated)?);
    for ((line, language, text), (their_line, their_language, their_text)) in ours.iter().zip(&theirs) {
        let same = language == their_language && bare(language, text) == bare(language, their_text);
        ensure!(same, "its block of line {their_line} is not the original's of line {line}");
    }
    ensure!(ours.len() == theirs.len(), "it has {} blocks, the original {}", theirs.len(), ours.len());
    let places = |text: &str| {
        let mut files: Vec<String> = targets(text)
            .filter_map(|target| Some(target.split_once('#')?.0.replace(".ko.md", ".md")))
            .collect();
        files.sort();
        files
    };
    let (ours, theirs) = (places(original), places(translated));
    ensure!(ours == theirs, "its links to headings lead into {theirs:?}, the original's into {ours:?}");
    Ok(())
}

/// Checks that Korean particles are attached to the preceding word, even if that is a name or code.
pub fn particles(text: &str) -> Result<()> {
    const APART: &[&str] = &[
        "은",
        "는",
        "이",
        "가",
        "을",
        "를",
        "의",
        "에",
        "에서",
        "에는",
        "으로",
        "로",
        "와",
        "과",
        "도",
        "만",
        "부터",
        "까지",
        "처럼",
        "마다",
        "이나",
        "나",
        "이며",
        "입니다",
        "이면",
    ];
    let mut in_block = false;
    for (number, line) in text.lines().enumerate() {
        in_block ^= line.trim_start().starts_with("```");
        let words: Vec<&str> = line.split(' ').collect();
        for pair in words.windows(2).filter(|_| !in_block) {
            let after_name = pair[0].ends_with(|c: char| c.is_ascii_alphanumeric() || "`)]_".contains(c));
            let word = pair[1].split(|c: char| c.is_ascii()).next().unwrap_or_default();
            let apart = after_name && APART.contains(&word);
            ensure!(!apart, "line {}: `{}` stands apart in \"{}\"", number + 1, word, pair.join(" "));
        }
    }
    Ok(())
}

/// A block without the words of its comments; the first line of a program names its file.
fn bare(language: &str, text: &str) -> Vec<String> {
    let sign = match language {
        "sh" | "python" | "properties" | "yaml" => "# ",
        "java" | "js" | "go" | "c" => "// ",
        _ => return text.lines().map(str::to_owned).collect(),
    };
    let without = |(number, line): (usize, &str)| {
        if number == 0 && language != "sh" {
            return line.to_owned();
        }
        let comment = line.match_indices(sign).find(|(at, _)| *at == 0 || line[..*at].ends_with(' '));
        comment.map_or(line, |(at, _)| &line[..at]).trim_end().to_owned()
    };
    text.lines().enumerate().map(without).filter(|line| !line.is_empty()).collect()
}

/// Returns the targets of a page's links within this repository.
fn targets(text: &str) -> impl Iterator<Item = &str> {
    // A Kerberos rule such as `RULE:[1:$1](a.*)` is not a link.
    let is_rule =
        move |at: usize| text[..at].rsplit_once('[').is_some_and(|(before, _)| before.ends_with("RULE:"));
    let links = text.match_indices("](").filter(move |(at, _)| !is_rule(*at));
    let targets = links.map(|(at, _)| text[at + 2..].split(')').next().unwrap_or_default());
    targets.filter(|target| !target.contains("://"))
}

/// Checks that every link within this repository leads to an existing file and heading.
pub fn links(page: &Path, text: &str) -> Result<()> {
    let dir = page.parent().context("a page has a directory")?;
    for target in targets(text) {
        let (file, heading) = target.split_once('#').unwrap_or((target, ""));
        let there = dir.join(file);
        ensure!(file.is_empty() || there.exists(), "there is no {file}");
        if !heading.is_empty() {
            let there = if file.is_empty() { text.to_owned() } else { std::fs::read_to_string(there)? };
            let found =
                there.lines().filter(|line| line.starts_with('#')).any(|line| anchor(line) == heading);
            ensure!(found, "{target}: there is no such heading");
        }
    }
    Ok(())
}

/// The name by which a heading is linked to.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase();
    let kept = text.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.map(|c| if c == ' ' { '-' } else { c }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_times_and_widths_may_differ_and_nothing_else() {
        let shown = "node 1   pid 17  up in 12 ms\n...\ncluster id MkU3OEVBNTcwNTJENDM2Qg\n";
        let printed = "node 1 pid 4711 up in 9 ms\nan extra line\ncluster id 5L6g3nShT-eMCtK--X86sw\n";
        output(shown, printed).unwrap();
        assert!(output(shown, &printed.replace("node 1", "node 2")).is_err());
        assert!(output("a\nb\n", "a\n").is_err());
        assert!(output("a\n", "a\nb\n").is_err());
        output("a ...\n", "a b c\n").unwrap();
        output("[2024-10-29 06:57:23,581] INFO x\n", "[2026-11-21 12:31:29,001] INFO x\n").unwrap();
        assert!(output("offset 12\n", "offset 13\n").is_err());
        let id = "rdkafka-3d0b5c2e-98f5-4b0c-8a8e-3f8a9a0c1d2e";
        output(
            &format!("g orders 0 5 5 0 {id} /127.0.0.1\n"),
            &format!("g   orders 0 5 5 0 {} /127.0.0.1\n", id.replace('3', "4")),
        )
        .unwrap();
    }

    #[test]
    fn a_translation_differs_in_comments_alone() {
        let original = "```sh\nls -l   # all of it\n# a line\n```\n";
        translation(original, "```sh\nls -l # 모두\n```\n").unwrap();
        assert!(translation(original, "```sh\nls # 모두\n```\n").is_err());
        assert!(translation(original, "").is_err());
        let program = "```python\n# a.py: python a.py\nprint('#1')\n```\n";
        assert!(translation(program, &program.replace("a.py: ", "b.py: ")).is_err());
        assert!(translation(program, &program.replace("#1", "#2")).is_err());
    }

    #[test]
    fn a_translation_leads_to_the_same_headings() {
        let original = "[a](a.md#one-two) [b](b.md)";
        translation(original, "[a](a.ko.md#하나-둘) [b](b.ko.md)").unwrap();
        assert!(translation(original, "[a](a.ko.md) [b](b.ko.md)").is_err());
        assert_eq!(
            anchor("## Clients in another network: WSL2, Docker"),
            "clients-in-another-network-wsl2-docker"
        );
        assert_eq!(anchor("### 콘솔, 상태, 지표"), "콘솔-상태-지표");
        let page = Path::new("page.md");
        links(page, "# A `b`\n[there](#a-b)").unwrap();
        assert!(links(page, "# A `b`\n[there](#a-c)").is_err());
    }

    #[test]
    fn particles_stand_with_their_word() {
        particles("Kafka와 `ottla dev`는 이 표에 있습니다.\n```sh\na 는\n```\n").unwrap();
        for wrong in ["Kafka 와 같습니다.", "ID 입니다(번호)", "`ottla dev` 는 빠릅니다", "[a](b) 에서"]
        {
            assert!(particles(wrong).is_err(), "{wrong}");
        }
    }
}
