//! `ottla schema delete`: soft-deletes a subject or a version, or removes it for good.

use ottla_admin::registry::subject_path;
use serde::de::IgnoredAny;
use serde_json::json;

use super::super::confirm;
use super::super::status::plain;
use super::input::Selector;
use super::{Context, no_such};

#[derive(Debug, clap::Args)]
pub(super) struct Arguments {
    /// Without a version, all versions of the subject are deleted.
    #[arg(value_name = "SUBJECT[:VERSION]")]
    target: Selector,
    /// Also remove the schemas. Records that use them can no longer be decoded.
    #[arg(long)]
    permanent: bool,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
}

pub(super) async fn run(context: &Context<'_>, arguments: &Arguments) -> Result<(), String> {
    let Arguments { target, permanent, yes } = arguments;
    let (client, subject) = (context.client().await?, &target.subject);
    let live = client.versions(subject, false).await?;
    let mut versions = if *permanent { client.versions(subject, true).await? } else { live.clone() };
    let mut path = subject_path("subjects", subject)?;
    if target.has_version {
        // `latest` becomes a number, so that a version that is registered meanwhile is not deleted in its place.
        let number = target.number.or(live.last().copied());
        versions.retain(|version| Some(*version) == number);
        path += &format!("/versions/{}", number.unwrap_or_default());
    }
    if versions.is_empty() {
        return Err(no_such(client, target).await);
    }
    let numbers: Vec<String> = versions.iter().map(ToString::to_string).collect();
    let plural = if numbers.len() == 1 { "" } else { "s" };
    let what = format!("version{plural} {} of {}", numbers.join(", "), plain(subject));
    if !yes {
        match permanent {
            true => eprintln!(
                "this removes {what} for good: records that use these schemas can no longer be decoded"
            ),
            false => eprintln!("this deletes {what}; existing records can still be decoded"),
        }
        confirm()?;
    }
    // A registry removes only what is soft-deleted.
    if versions.iter().any(|version| live.contains(version)) {
        client
            .send::<IgnoredAny>("DELETE", &path, None)
            .await
            .map_err(|error| format!("failed to delete {what}: {error}"))?;
    }
    if *permanent {
        let removed = client.send::<IgnoredAny>("DELETE", &format!("{path}?permanent=true"), None).await;
        removed
            .map_err(|error| format!("soft-deleted {what}, but the permanent deletion failed: {error}"))?;
    }
    let how = if *permanent { " permanently" } else { "" };
    context.print(&json!({"subject": subject, "versions": versions, "permanent": permanent}), || {
        format!("deleted {what}{how}\n")
    });
    Ok(())
}
