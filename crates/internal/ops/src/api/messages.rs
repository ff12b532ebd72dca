//! The record browser. Each request is limited in records, bytes and time, and uses no consumer group, so it
//! does not affect other consumers.

mod batches;
mod filter;
mod log;
mod merge;
mod page;
mod produce;
mod read;
mod record;
mod results;
mod text;

use std::time::Duration;

use serde::Deserialize;

use super::{ApiError, Route};
pub(super) use read::has_record_from;

/// Longer than a read's own limits, so that a slow broker is reported in the result.
const TIMEOUT: Duration = Duration::from_secs(25);

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::get("/api/topics/{topic}/messages", "records of a topic, the newest first", results::messages)
            .timeout(TIMEOUT),
        Route::query(
            "/api/topics/{topic}/records/read",
            "a page of records or a step of a search, with cursors in both directions",
            page::page,
        )
        .timeout(TIMEOUT),
        Route::change("/api/topics/{topic}/records/produce", "produces a record", produce::produce)
            .timeout(TIMEOUT)
            .body_limit(4 << 20),
        Route::change(
            "/api/topics/{topic}/records/resend",
            "produces an exact copy of a record, with a new timestamp",
            produce::resend,
        )
        .timeout(TIMEOUT),
    ]
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
struct RecordsPath {
    topic: String,
}

/// A position in a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    /// The end of the log. Browsing from here shows the newest records.
    Latest,
    Earliest,
    Offset(i64),
    /// A Unix timestamp in milliseconds.
    Time(i64),
}

impl Origin {
    pub(super) fn read(key: &str, text: Option<&str>) -> Result<Origin, ApiError> {
        let wrong = || {
            let expected = "latest, earliest, an offset, or @ and milliseconds since 1970";
            ApiError::bad_request(format!("invalid {key}={}: use {expected}", text.unwrap_or_default()))
        };
        match text {
            None | Some("latest") => Ok(Origin::Latest),
            Some("earliest") => Ok(Origin::Earliest),
            Some(text) => match text.strip_prefix('@') {
                Some(time) => time.parse().map(Origin::Time).map_err(|_| wrong()),
                None => text.parse().ok().filter(|at| *at >= 0).map(Origin::Offset).ok_or_else(wrong),
            },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn start_position_is_a_keyword_an_offset_or_a_timestamp() {
        assert_eq!(Origin::read("from", None), Ok(Origin::Latest));
        assert_eq!(Origin::read("from", Some("earliest")), Ok(Origin::Earliest));
        assert_eq!(Origin::read("from", Some("17")), Ok(Origin::Offset(17)));
        assert_eq!(Origin::read("from", Some("@1700000000000")), Ok(Origin::Time(1_700_000_000_000)));
        for wrong in ["-1", "@", "x", "1.5"] {
            assert_eq!(Origin::read("from", Some(wrong)).expect_err(wrong).status, 400, "{wrong}");
            assert!(
                Origin::read("from", Some(wrong))
                    .expect_err(wrong)
                    .why
                    .starts_with(&format!("invalid from={wrong}: "))
            );
        }
    }
}
