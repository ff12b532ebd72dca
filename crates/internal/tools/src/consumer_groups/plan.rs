//! Parses the options of a reset: scopes, CSV files, timestamps and durations. No I/O.

use std::collections::BTreeMap;

pub(crate) use ottla_admin::Offsets;
use ottla_cli::files;
use ottla_cli::runtime::{ToolException, java};
use ottla_client::TopicPartition;

/// Parses `topic:0,1,2`.
pub(crate) fn topic_with_partitions(arg: &str) -> Result<Vec<TopicPartition>, ToolException> {
    let parts: Vec<&str> = arg.trim_end_matches(':').split(':').collect();
    let [topic, partitions] = parts.as_slice() else {
        return Err(ToolException::illegal_argument(format!(
            "Invalid topic arg '{arg}', expected topic name and partitions"
        )));
    };
    let one = |partition: &str| {
        let partition = partition.parse().map_err(|_| {
            ToolException::illegal_argument(format!(
                "Invalid partition '{partition}' specified in topic arg '{arg}''"
            ))
        })?;
        Ok(TopicPartition::new(*topic, partition))
    };
    partitions.trim_end_matches(',').split(',').map(one).collect()
}

/// Sorts partitions into the iteration order of a Java `HashMap`.
pub(crate) fn java_order<T>(items: Vec<(TopicPartition, T)>) -> Vec<(TopicPartition, T)> {
    java::hash_order_by(items, |(at, _)| hash_code(at))
}

/// Java's `TopicPartition.hashCode`.
fn hash_code(at: &TopicPartition) -> u32 {
    let partition = 31u32.wrapping_add(at.partition as u32);
    partition.wrapping_mul(31).wrapping_add(java::string_hash(&at.topic))
}

/// Parses a plan in the format of `--export`: `topic,partition,offset` for a single group, otherwise with the
/// group first.
///
/// # Errors
/// Fails, naming the line, on input that Java's CSV reader rejects, and on two offsets for one partition.
pub(crate) fn from_csv(text: &str, groups: &[&str]) -> Result<BTreeMap<String, Offsets>, ToolException> {
    let lines: Vec<(usize, &str)> = files::csv_lines(text).collect();
    let is_short = lines.first().is_some_and(|(_, line)| fields(line).len() <= 3);
    let single = match groups {
        [group] if is_short => Some(*group),
        _ => None,
    };
    let mut plan: BTreeMap<String, Offsets> = BTreeMap::new();
    for (number, line) in lines {
        let fields = fields(line);
        let mut fields = fields.iter().map(String::as_str);
        let group = match single {
            Some(group) => group,
            None => from_text(fields.next().unwrap_or_default()),
        };
        let bad = |reason: &str| {
            let columns =
                if single.is_some() { "topic,partition,offset" } else { "group,topic,partition,offset" };
            ToolException::new("java.lang.RuntimeException", format!("line {number}: {reason}: \"{line}\""))
                .caused(&format!("    next: each line of the file must be {columns}, with no header line"))
        };
        let (Some(topic), Some(partition), Some(offset), None) =
            (fields.next(), fields.next(), fields.next(), fields.next())
        else {
            return Err(bad("wrong number of columns"));
        };
        let partition = partition.trim().parse().map_err(|_| bad("the partition is not a number"))?;
        let offset: i64 = offset.trim().parse().map_err(|_| bad("the offset is not a number"))?;
        if offset < 0 {
            return Err(ToolException::illegal_argument("Invalid negative offset"));
        }
        let at = TopicPartition::new(topic.trim(), partition);
        if plan.entry(group.to_owned()).or_default().insert(at, offset).is_some_and(|other| other != offset) {
            return Err(bad("an earlier line has another offset for this partition"));
        }
    }
    Ok(plan)
}

/// Like [`from_csv`]. It also fails if a line belongs to none of the `selected` groups, because that line would be skipped.
pub(crate) fn from_csv_for(
    text: &str,
    groups: &[&str],
    selected: &[String],
) -> Result<BTreeMap<String, Offsets>, ToolException> {
    let plan = from_csv(text, groups)?;
    let others: Vec<String> =
        plan.keys().filter(|group| !selected.contains(group)).map(|it| format!("{it:?}")).collect();
    if others.is_empty() {
        return Ok(plan);
    }
    let message = format!(
        "the file has lines for groups that are not selected: {}; nothing was changed",
        others.join(", ")
    );
    Err(ToolException::illegal_argument(message)
        .caused("    next: name these groups with --group, or remove their lines"))
}

/// Splits a CSV line into fields. An empty last field is dropped, and a doubled quote inside quotes is one
/// quote.
pub(crate) fn fields(line: &str) -> Vec<String> {
    let mut fields = vec![String::new()];
    let separator = files::separator(line);
    let mut letters = line.chars().peekable();
    let mut quoted = false;
    while let Some(letter) = letters.next() {
        let field = fields.last_mut().expect("there is always a field");
        match letter {
            '"' if quoted && letters.peek() == Some(&'"') => {
                letters.next();
                field.push('"');
            }
            '"' if quoted => quoted = false,
            '"' if field.is_empty() => quoted = true,
            _ if letter == separator && !quoted => fields.push(String::new()),
            _ => field.push(letter),
        }
    }
    if fields.len() > 1 && fields.last().is_some_and(String::is_empty) {
        fields.pop();
    }
    fields
}

/// Formats a plan as CSV. Like Java's CSV writer, quotes fields that are long or contain special characters.
pub(crate) fn to_csv(groups: &[(String, Vec<(TopicPartition, i64)>)], with_group: bool) -> String {
    let mut text = String::new();
    for (group, offsets) in groups {
        for (at, offset) in offsets {
            if with_group {
                text.push_str(&quoted(&as_text(group)));
                text.push(',');
            }
            text.push_str(&format!("{},{},{offset}\n", quoted(&at.topic), at.partition));
        }
    }
    text
}

/// Whether a spreadsheet would evaluate the field, once any leading apostrophes are removed.
fn is_formula(field: &str) -> bool {
    let field = field.trim_start_matches('\'');
    field.starts_with(['\t', '\r', '\n'])
        || field.trim_start().starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠'])
}

/// A group's id with the leading apostrophe that keeps a spreadsheet from evaluating it. Topic names need none: their
/// characters cannot form a function call.
fn as_text(group: &str) -> String {
    if is_formula(group) { format!("'{group}") } else { group.to_owned() }
}

/// Reverses [`as_text`].
fn from_text(field: &str) -> &str {
    field.strip_prefix('\'').filter(|group| is_formula(group)).unwrap_or(field)
}

fn quoted(field: &str) -> String {
    const LONGEST_CHECKED: usize = 24;
    if field.encode_utf16().count() > LONGEST_CHECKED || field.chars().any(|letter| letter < '-') {
        return format!("\"{}\"", field.replace('"', "\"\""));
    }
    field.to_owned()
}

/// Parses `YYYY-MM-DDThh:mm:ss.sss` with an optional `Z`, `+hh:mm`, `+hhmm` or `+hh` (UTC by default) into
/// milliseconds since the epoch, like Kafka's `Utils.getDateTime`.
pub(crate) fn date_time(text: &str) -> Result<i64, ToolException> {
    let bad = |message: String| {
        ToolException::new("java.text.ParseException", message).within("java.lang.RuntimeException")
    };
    let Some((_, time)) = text.split_once('T').filter(|(_, time)| !time.is_empty()) else {
        return Err(bad(
            "Error parsing timestamp. It does not contain a 'T' according to ISO8601 format".to_owned()
        ));
    };
    let text = if time.contains(['+', '-', 'Z']) { text.to_owned() } else { format!("{text}Z") };
    instant(&text).ok_or_else(|| {
        bad(format!("Unparseable date: \"{text}\"")).caused("    next: write it as 2026-01-31T23:59:59.000")
    })
}

fn instant(text: &str) -> Option<i64> {
    let mut rest = text;
    let year = number(&mut rest, "-")?;
    let month = number(&mut rest, "-")?;
    let day = number(&mut rest, "T")?;
    let hour = number(&mut rest, ":")?;
    let minute = number(&mut rest, ":")?;
    let second = number(&mut rest, "")?;
    let mut millis = 0;
    if let Some(fraction) = rest.strip_prefix(['.', ',']) {
        rest = fraction.trim_start_matches(|letter: char| letter.is_ascii_digit());
        let digits = Some(&fraction[..fraction.len() - rest.len()]).filter(|digits| !digits.is_empty())?;
        millis = format!("{digits:0<3.3}").parse().ok()?;
    }
    let month = time::Month::try_from(u8::try_from(month).ok()?).ok()?;
    let date =
        time::Date::from_calendar_date(i32::try_from(year).ok()?, month, u8::try_from(day).ok()?).ok()?;
    let small = |value: i64| u8::try_from(value).ok();
    let clock = time::Time::from_hms_milli(small(hour)?, small(minute)?, small(second)?, millis).ok()?;
    let utc = time::PrimitiveDateTime::new(date, clock).assume_utc();
    let millis = i64::try_from(utc.unix_timestamp_nanos() / 1_000_000).ok()?;
    Some(millis - offset_minutes(rest)? * 60_000)
}

/// Consumes a number and the separator after it.
fn number(rest: &mut &str, separator: &str) -> Option<i64> {
    let digits = rest.len() - rest.trim_start_matches(|letter: char| letter.is_ascii_digit()).len();
    let value = rest[..digits].parse().ok()?;
    *rest = rest[digits..].strip_prefix(separator)?;
    Some(value)
}

/// Parses `Z`, `+hh:mm`, `+hhmm` or `+hh`. Java ignores what follows the hours if it is not `:mm`, which would move the time.
fn offset_minutes(text: &str) -> Option<i64> {
    let (sign, digits) = match text.split_at_checked(1)? {
        ("Z", "") => return Some(0),
        ("+", digits) => (1, digits),
        ("-", digits) => (-1, digits),
        _ => return None,
    };
    let (hours, minutes) = match digits.split_at_checked(2)? {
        (hours, "") => (hours, "00"),
        (hours, minutes) => (hours, minutes.strip_prefix(':').unwrap_or(minutes)),
    };
    let two_digits = |text: &str, limit: i64| {
        let is_plain = text.len() == 2 && text.bytes().all(|byte| byte.is_ascii_digit());
        text.parse::<i64>().ok().filter(|value| is_plain && *value < limit)
    };
    Some(sign * (two_digits(hours, 24)? * 60 + two_digits(minutes, 60)?))
}

/// Parses `PnDTnHnMnS` into milliseconds, like Java's `Duration.parse`.
pub(crate) fn duration_ms(text: &str) -> Result<i64, ToolException> {
    duration(text).ok_or_else(|| {
        ToolException::new("java.time.format.DateTimeParseException", "Text cannot be parsed to a Duration")
            .caused("    next: write it as P7D, PT12H, PT30M or P1DT2H3M4.5S")
    })
}

fn duration(text: &str) -> Option<i64> {
    let upper = text.to_ascii_uppercase();
    let (sign, rest) = match upper.strip_prefix('-') {
        Some(rest) => (-1, rest),
        None => (1, upper.strip_prefix('+').unwrap_or(&upper)),
    };
    let rest = rest.strip_prefix('P')?;
    let (days, time) = match rest.split_once('T') {
        Some((days, time)) => (days, Some(time)),
        None => (rest, None),
    };
    if days.is_empty() && time.is_none_or(str::is_empty) || time.is_some_and(str::is_empty) {
        return None;
    }
    let mut total: i64 = 0;
    if !days.is_empty() {
        total = total.checked_add(days.strip_suffix('D')?.parse::<i64>().ok()?.checked_mul(86_400_000)?)?;
    }
    let mut rest = time.unwrap_or_default();
    for (unit, millis) in [('H', 3_600_000), ('M', 60_000)] {
        if let Some((count, after)) = rest.split_once(unit) {
            total = total.checked_add(count.parse::<i64>().ok()?.checked_mul(millis)?)?;
            rest = after;
        }
    }
    if !rest.is_empty() {
        let seconds = rest.strip_suffix('S')?.replace(',', ".");
        let (whole, part) = seconds.split_once('.').unwrap_or((&seconds, ""));
        if part.len() > 9 || !part.bytes().all(|digit| digit.is_ascii_digit()) {
            return None;
        }
        let part: i64 = format!("{part:0<3}")[..3].parse().ok()?;
        let part = if whole.starts_with('-') { -part } else { part };
        total = total.checked_add(whole.parse::<i64>().ok()?.checked_mul(1000)?.checked_add(part)?)?;
    }
    Some(sign * total)
}
