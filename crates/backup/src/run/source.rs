//! The cluster that is copied: its batches, its ACLs, users and settings, and the status that it gets.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::OptionFuture;
use ottla_admin::Admin;
use ottla_admin::capture::{Capture, CaptureEvent, CaptureOptions, Resume, without_coordinators};
use ottla_base::sort::StableSort;
use ottla_client::Cluster;
use ottla_import::{PartitionId, Point};
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::RunOptions;
use super::hidden::Hidden;
use super::monitor::Monitor;
use crate::format::state::{Access, Quota};
use crate::task::{Task, finish};
use crate::{Error, Result};

const ACCESS_INTERVAL: Duration = Duration::from_secs(2);
/// For this long, the last values stand in for a failed read.
const ACCESS_GRACE: Duration = Duration::from_secs(30);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// What a run needs of its source.
pub(crate) trait Source {
    /// It must be cancel safe.
    async fn next(&mut self) -> Result<CaptureEvent>;
    fn seek(&mut self, partition: &PartitionId, resume: Option<Resume>);
    fn end(&self, partition: &PartitionId) -> Option<i64>;
    fn obstacle(&self) -> Option<String>;
    fn access(&self) -> Access;
    /// Returns why the points may lack groups.
    fn hidden_groups(&self) -> Option<String>;
    /// Returns what else the last point lacks so that a restore would refuse it.
    fn omission(&self) -> Option<String> {
        None
    }
}

pub(crate) struct ClusterSource {
    capture: Capture,
    /// `None` until the first reads have ended.
    access: watch::Receiver<Option<Access>>,
    /// It is taken to report hidden coordinators once.
    monitor: Option<Arc<Monitor>>,
    admin: Admin,
    /// The finder of hidden topics is in one of these two. The task has the point that is returned next.
    hidden: Option<Hidden>,
    completing: Option<Task<(Hidden, Point)>>,
    needs_acls: bool,
    shares_problem: Option<String>,
    _tasks: [Task<()>; 2],
}

impl ClusterSource {
    pub(crate) fn start(
        cluster: &Cluster,
        options: CaptureOptions,
        hidden: Hidden,
        run: &RunOptions,
        monitor: &Arc<Monitor>,
    ) -> Self {
        let (sender, access) = watch::channel(None);
        let tasks = [
            Task::spawn(poll_access(Admin::new(cluster), sender, run.clone(), monitor.clone())),
            Task::spawn(keep_reporting(Admin::new(cluster), monitor.clone())),
        ];
        ClusterSource {
            capture: Capture::start(cluster, options),
            access,
            monitor: Some(monitor.clone()),
            admin: Admin::new(cluster),
            hidden: Some(hidden),
            completing: None,
            needs_acls: !run.no_acls,
            shares_problem: None,
            _tasks: tasks,
        }
    }
}

impl Source for ClusterSource {
    async fn next(&mut self) -> Result<CaptureEvent> {
        _ = self.access.wait_for(Option::is_some).await;
        if self.completing.is_none() {
            match self.capture.next().await.map_err(Error::cluster("read the cluster"))? {
                CaptureEvent::Point(point) => {
                    self.completing = self
                        .hidden
                        .take()
                        .map(|hidden| Task::spawn(hidden.add_to(self.admin.clone(), point)));
                }
                event => return Ok(event),
            }
        }
        let (hidden, point) = finish(&mut self.completing).await;
        (self.hidden, self.shares_problem) = (Some(hidden), point.shares_problem.clone());
        if let Some(why) = self.capture.hidden_coordinators()
            && let Some(monitor) = self.monitor.take()
        {
            monitor.log(&without_coordinators(&why));
        }
        Ok(CaptureEvent::Point(point))
    }

    fn seek(&mut self, partition: &PartitionId, resume: Option<Resume>) {
        self.capture.seek(partition, resume);
    }

    fn end(&self, partition: &PartitionId) -> Option<i64> {
        self.capture.source_end(partition)
    }

    fn obstacle(&self) -> Option<String> {
        self.capture.obstacle()
    }

    fn access(&self) -> Access {
        self.access.borrow().clone().unwrap_or_default()
    }

    fn hidden_groups(&self) -> Option<String> {
        self.capture.hidden_coordinators()
    }

    fn omission(&self) -> Option<String> {
        let acls =
            "the restore point has no ACLs; allow the principal DESCRIBE on the cluster, or add --no-acls";
        self.shares_problem
            .clone()
            .or((self.needs_acls && self.access().acls.is_none()).then(|| acls.to_owned()))
    }
}

pub(crate) async fn read_quotas(admin: &Admin) -> ottla_admin::Result<Vec<Quota>> {
    let described = admin.describe_client_quotas(Vec::new(), &[]).await?.into_iter();
    let quotas = described.map(|quota| Quota {
        entity: quota.entity.into_iter().map(|(kind, name)| (kind.name().to_owned(), name)).collect(),
        // JSON has no infinity, which means no limit anyway.
        values: quota.values.into_iter().filter(|(_, value)| value.is_finite()).collect(),
    });
    let mut quotas: Vec<Quota> = quotas.collect();
    quotas.stable_sort_by(|a, b| a.entity.cmp(&b.entity));
    Ok(quotas)
}

/// One part of [`Access`], as far as it is known.
struct Polled<T> {
    subject: &'static str,
    /// The permissions that reading it needs.
    needs: &'static str,
    last: Option<(T, Instant)>,
    has_warned: bool,
}

impl<T: Clone> Polled<T> {
    fn new(subject: &'static str, needs: &'static str) -> Polled<T> {
        Polled { subject, needs, last: None, has_warned: false }
    }

    async fn poll(
        &mut self,
        read: impl Future<Output = ottla_admin::Result<T>>,
        monitor: &Monitor,
    ) -> Option<T> {
        let why = match timeout(REQUEST_TIMEOUT, read).await {
            Ok(Ok(values)) => {
                (self.last, self.has_warned) = (Some((values.clone(), Instant::now())), false);
                return Some(values);
            }
            Ok(Err(error)) => error.to_string(),
            Err(elapsed) => elapsed.to_string(),
        };
        self.last.take_if(|(_, at)| at.elapsed() > ACCESS_GRACE);
        if self.last.is_none() && !std::mem::replace(&mut self.has_warned, true) {
            let Polled { subject, needs, .. } = self;
            monitor.log(&format!(
                "failed to read the {subject}: {why}; restore points have no {subject} until that succeeds, which needs {needs}"
            ));
        }
        self.last.as_ref().map(|(values, _)| values.clone())
    }
}

async fn poll_access(
    admin: Admin,
    sender: watch::Sender<Option<Access>>,
    run: RunOptions,
    monitor: Arc<Monitor>,
) {
    let mut acls = Polled::new("ACLs", "DESCRIBE on the cluster");
    let mut quotas = Polled::new("quotas", "DESCRIBE_CONFIGS on the cluster");
    let mut settings = Polled::new("group settings", "DESCRIBE_CONFIGS on the cluster and the groups");
    let mut users =
        Polled::new("SCRAM users", "an Ottla source, --encryption-key-file and ALTER on the cluster");
    let read_users = async || match admin.describe_scram_users(&[]).await? {
        users if users.is_empty() => Ok(Vec::new()),
        _ if run.key.is_some() => admin.export_scram_users().await,
        _ => Err(ottla_admin::Error::failed("the backup is not encrypted".to_owned())),
    };
    loop {
        let (acls, quotas, group_settings, users) = tokio::join!(
            OptionFuture::from((!run.no_acls).then(|| acls.poll(admin.all_acls(), &monitor))),
            quotas.poll(read_quotas(&admin), &monitor),
            settings.poll(admin.group_settings(), &monitor),
            OptionFuture::from((!run.no_acls).then(|| users.poll(read_users(), &monitor))),
        );
        let (acls, users) = (acls.flatten(), users.flatten());
        let has_authorizer = matches!(acls, Some(Some(_)));
        let acls = acls.map(|acls| acls.into_iter().flatten().collect());
        sender.send_replace(Some(Access { acls, has_authorizer, quotas, group_settings, users }));
        sleep(ACCESS_INTERVAL).await;
    }
}

/// Stores the status in the cluster. Returns why that has failed.
pub(crate) async fn report(admin: &Admin, monitor: &Monitor) -> Option<String> {
    match timeout(REQUEST_TIMEOUT, admin.report_backup(&monitor.topic()?, &monitor.status())).await {
        Ok(result) => result.err().map(|error| error.to_string()),
        Err(elapsed) => Some(elapsed.to_string()),
    }
}

async fn keep_reporting(admin: Admin, monitor: Arc<Monitor>) {
    let mut failures = 0u64;
    loop {
        sleep(if monitor.has_own_point() { REPORT_INTERVAL } else { REPORT_INTERVAL / 2 }).await;
        let failure = report(&admin, &monitor).await;
        failures = if failure.is_some() { failures + 1 } else { 0 };
        if let Some(why) = failure.filter(|_| failures == 3) {
            monitor.log(&format!(
                "failed to report the status to the cluster: {why}; the backup goes on, but ottla status does not show it"
            ));
        }
    }
}
