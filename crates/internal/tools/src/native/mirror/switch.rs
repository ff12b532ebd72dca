//! The commands that change which cluster is writable.

use std::path::Path;

use ottla_admin::mirrors::{NewMirror, ReleaseOptions, Selection};
use ottla_cli::stdio::without_controls;
use ottla_client::Cluster;
use serde_json::json;

use super::{Context, Switch, seconds, show, source};

pub(super) const ADD_YES: &str = "nothing was changed\n    next: add --yes";
const HAS_BEGUN: &str = "the release has begun already, at the point that was recorded then";

pub(super) fn progress(step: &str) {
    eprintln!("{}", without_controls(step));
}

impl Context {
    pub(super) async fn failover(
        &self,
        switch: &Switch,
        selection: &Selection,
        options: ReleaseOptions,
        allow_outdated: bool,
    ) -> Result<(), String> {
        let (name, latest) = (&switch.name, options.latest);
        let plan = self.admin.plan_failover_of(name, selection, options).await?;
        self.say(&plan.as_ref().map_or(HAS_BEGUN.to_owned(), |plan| show::failover(plan, options)));
        if !switch.yes {
            self.print(&json!({ "mirror": name, "plan": plan }), ADD_YES);
            return Ok(());
        }
        plan.iter().try_for_each(|plan| plan.check_groups(options))?;
        if let Some(plan) =
            plan.as_ref().filter(|plan| !(plan.outdated.is_empty() || allow_outdated || latest))
        {
            return Err(format!(
                "nothing was released, because these topics are older than the point: {}\n    next: if no transaction or pipeline \
                 spans them and other topics, or if you accept partial ones, add --allow-outdated-topics. To leave them \
                 read-only, name them with --exclude",
                show::names(plan.outdated.keys())
            ));
        }
        if let Some(plan) =
            plan.as_ref().filter(|plan| !(plan.missing.is_empty() || allow_outdated || latest))
        {
            return Err(format!(
                "nothing was released, because these topics of the source have no copy: {}\n    next: add --allow-outdated-topics, \
                 or name them with --exclude",
                show::names(&plan.missing)
            ));
        }
        if let Some(plan) = plan.as_ref().filter(|plan| !(plan.incomplete.is_empty() || allow_outdated)) {
            return Err(format!(
                "nothing was released, because {}\n    next: if the source is still there, let the failback and the mirror finish; \
                 otherwise add --allow-outdated-topics, and recover those topics before you start their clients",
                show::incomplete(&plan.incomplete)
            ));
        }
        let topics =
            self.admin.failover_of(name, selection, options, seconds(switch.timeout), &mut progress).await?;
        let text = format!(
            "{}. Nothing stops the old source's producers\n    next: move the clients to {}; once the old source is back and all \
             topics are released, ottla mirror failback makes it follow this cluster",
            self.outcome(name, topics.len()).await,
            self.bootstrap
        );
        self.print(&json!({ "mirror": name, "plan": plan, "released": topics }), &text);
        match plan.filter(|plan| !plan.offline.is_empty()) {
            Some(plan) => Err(format!(
                "these topics are still read-only: {}\n    next: start their brokers, and run the command again",
                show::names(plan.offline.keys())
            )),
            None => Ok(()),
        }
    }

    /// Says how many topics a release has made writable, and which ones the mirror still has.
    async fn outcome(&self, name: &str, count: usize) -> String {
        let status = self.admin.describe_mirror(name).await.ok().filter(|status| status.state != "stopped");
        let Some(status) = status else {
            return format!("{count} topics are writable, and the mirror {name} has stopped");
        };
        let rest: Vec<String> = status.topics.into_iter().map(|topic| topic.name).collect();
        format!(
            "{count} topics are writable. These are not, until a later failover or promotion of the mirror {name}: {}",
            show::names(&rest)
        )
    }

    pub(super) async fn promote(
        &self,
        switch: &Switch,
        selection: &Selection,
        (address, source): &(String, Cluster),
        options: ReleaseOptions,
    ) -> Result<(), String> {
        let name = &switch.name;
        let fence = self.admin.describe_fence(name, selection, source).await?;
        // A mirror without a point has no such plan yet. The promotion itself checks everything.
        let plan =
            self.admin.plan_failover_of(name, selection, ReleaseOptions::default()).await.ok().flatten();
        self.say(&(show::fence_plan(&fence) + &plan.as_ref().map(show::side_effects).unwrap_or_default()));
        if !switch.yes {
            let status = self.admin.describe_mirror(name).await?;
            self.print(
                &json!({ "mirror": name, "fence": fence, "status": status, "plan": plan }),
                &format!("\n{}{ADD_YES}", show::status(&status)),
            );
            return Ok(());
        }
        let undo = format!("ottla mirror unfence {name} -b {} --source {address} --yes", self.bootstrap);
        let done = match self
            .admin
            .promote_of(name, selection, source, options, seconds(switch.timeout), &mut progress)
            .await
        {
            Ok(done) => done,
            Err(error) => {
                return Err(match self.admin.describe_fence(name, selection, source).await {
                    Ok(fence) if fence.fenced.is_empty() => {
                        format!("{error}\nnothing is fenced at the source")
                    }
                    Ok(fence) => format!(
                        "{error}\nthese topics remain fenced at the source: {}\n    next: run the command again, or give up with {undo}",
                        show::names(&fence.fenced)
                    ),
                    Err(_) => format!(
                        "{error}\ntopics may remain fenced at the source\n    next: run the command again, or give up with {undo}"
                    ),
                });
            }
        };
        let mut text = self.outcome(name, done.topics.len()).await + "\n";
        if !done.fence.fenced.is_empty() {
            text +=
                &format!("these topics remain fenced at the source: {}\n", show::names(&done.fence.fenced));
        }
        self.print(&done, &format!("{text}    next: move the clients to {}", self.bootstrap));
        if done.missed.is_empty() {
            return Ok(());
        }
        Err(format!(
            "the source has records that were not copied, in {}\n    next: stop its producers, and copy those records by hand; ottla \
             mirror failback saves them if the source is Ottla",
            show::names(&done.missed)
        ))
    }

    pub(super) async fn unfence(
        &self,
        name: &str,
        selection: &Selection,
        source: &Cluster,
        yes: bool,
    ) -> Result<(), String> {
        if self.admin.describe_mirror(name).await.is_ok_and(|status| status.state == "stopped") {
            eprintln!(
                "warning: the mirror {name} has stopped, so both clusters will accept records for the same topics"
            );
        }
        let topics = self.admin.unfence_of(name, selection, source, !yes).await?;
        let text = match (topics.is_empty(), yes) {
            (true, _) => "nothing is fenced at the source".to_owned(),
            (false, true) => {
                format!("these topics are writable at the source again: {}", show::names(&topics))
            }
            (false, false) => format!(
                "these topics would be writable at the source again: {}\n{ADD_YES}",
                show::names(&topics)
            ),
        };
        self.print(&json!({ "mirror": name, "unfenced": yes, "topics": topics }), &text);
        Ok(())
    }

    pub(super) async fn failback(
        &self,
        switch: &Switch,
        reverse: NewMirror,
        dir: Option<&Path>,
    ) -> Result<(), String> {
        let (name, address) = (&switch.name, reverse.source.clone());
        let primary = source::connect(&address, &reverse.properties).await.map_err(|why| {
            format!(
                "{why}\nif it is lost and a failback has begun, ottla mirror failover {name} -b {} --latest makes the topics \
                 writable",
                self.bootstrap
            )
        })?;
        let failback = self.admin.failback(name, &primary, reverse).await?;
        let Some(dir) = dir.filter(|_| switch.yes) else {
            let plan = failback.plan_with(&mut progress).await?;
            self.print(&plan, &format!("{}{ADD_YES} and --save-tail DIR", show::failback(&plan)));
            return Ok(());
        };
        let done = failback.run(dir, seconds(switch.timeout), &mut progress).await?;
        let mut text = show::failback(&done);
        if let Some(file) = done.saved.first() {
            text += &format!(
                "to read a saved file: ottla kafka-dump-log --print-data-log --files {}\n",
                file.display()
            );
        }
        text += &format!(
            "the mirror {name} now copies {address} to this cluster\n    next: to switch back, ottla mirror promote {name} -b {}",
            self.bootstrap
        );
        self.print(&done, &text);
        Ok(())
    }
}
