//! A cluster snapshot that includes disk usage.

use std::cmp::Reverse;
use std::ops::Deref;

use ottla_base::sort::StableSort;

use super::{Disk, Health, View, disk, refusals};
use crate::{Cluster, ClusterError};

/// A [`View`] plus the state of the log directories and listeners. It dereferences to the view.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Survey {
    /// Nodes, quorum and partitions.
    pub view: View,
    /// The log directories of the brokers that responded.
    pub disks: Vec<Disk>,
    /// A message for each listener of a live broker that refuses connections, and for its damaged replicas.
    refusals: Vec<String>,
}

impl Survey {
    /// Queries the cluster.
    ///
    /// # Errors
    /// As [`View::fetch`].
    pub async fn fetch(cluster: &Cluster) -> Result<Survey, ClusterError> {
        Survey::fetch_with(cluster, true).await
    }

    /// As [`View::fetch_with`].
    ///
    /// # Errors
    /// As [`View::fetch`].
    pub async fn fetch_with(cluster: &Cluster, quorum: bool) -> Result<Survey, ClusterError> {
        let mut survey = Survey::from(View::fetch_with(cluster, quorum).await?);
        if !cluster.of_controllers() {
            let brokers = &survey.view.brokers;
            (survey.refusals, survey.disks) =
                tokio::join!(refusals::fetch(cluster, brokers), disk::fetch(cluster, brokers));
        }
        Ok(survey)
    }

    /// Returns the problems of the view, the disks and the listeners, most severe first.
    pub fn problems(&self) -> Vec<(Health, String)> {
        let mut all = self.view.problems();
        all.extend(self.disks.iter().filter_map(Disk::problem));
        all.extend(self.refusals.iter().map(|refusal| (Health::Degraded, refusal.clone())));
        all.stable_sort_by_key(|(health, _)| Reverse(*health));
        all
    }

    /// Returns the severity of the worst problem.
    pub fn health(&self) -> Health {
        self.problems().first().map_or(Health::Healthy, |(health, _)| *health)
    }
}

impl From<View> for Survey {
    /// Creates a survey without disk information.
    fn from(view: View) -> Survey {
        Survey { view, disks: Vec::new(), refusals: Vec::new() }
    }
}

impl Deref for Survey {
    type Target = View;

    fn deref(&self) -> &View {
        &self.view
    }
}
