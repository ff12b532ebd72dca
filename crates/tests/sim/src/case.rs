//! A test case: a kind of simulation, a seed, and optional reductions of the seed's plan.

use std::fmt;

use clap::ValueEnum as _;

use crate::{cluster, plan, recovery, registry, tables};

/// The kind of simulation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, clap::ValueEnum)]
pub enum Kind {
    /// The metadata quorum alone.
    Quorum,
    /// Controllers, brokers, partitions and clients.
    Cluster,
    /// A cluster with classic consumer groups.
    Groups,
    /// A cluster with transactional consume-transform-produce workers.
    Transactions,
    /// A cluster with log compaction, with or without groups and workers.
    Compaction,
    /// Consumer groups with server-side assignment (KIP-848).
    Consumers,
    /// Streams groups (KIP-1071) alongside consumer groups.
    Streams,
    /// Share groups (KIP-932).
    Shares,
    /// Principals that read and write subject to ACLs.
    Principals,
    /// A cluster whose topic uses tiered storage (KIP-405).
    Tiered,
    /// The schema registry on several nodes.
    Registry,
    /// A backup and its restore, or a mirror and its failover.
    Recovery,
    /// The commits of an Iceberg table.
    Tables,
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Kind::Quorum => "quorum",
            Kind::Cluster => "cluster",
            Kind::Groups => "groups",
            Kind::Transactions => "transactions",
            Kind::Compaction => "compaction",
            Kind::Consumers => "consumers",
            Kind::Streams => "streams",
            Kind::Shares => "shares",
            Kind::Principals => "principals",
            Kind::Tiered => "tiered",
            Kind::Registry => "registry",
            Kind::Recovery => "recovery",
            Kind::Tables => "tables",
        })
    }
}

/// Reductions of a seed's plan, used to minimize a failing case.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reduction {
    /// The disabled fault types.
    pub without: Vec<String>,
    /// The time at which fault injection ends, in milliseconds.
    pub until_ms: Option<i64>,
    /// A limit on the number of clients, partitions and extra brokers.
    pub most: Option<usize>,
}

/// The input of one run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Case {
    /// The kind of simulation.
    pub kind: Kind,
    /// The seed.
    pub seed: u64,
    /// The reductions of the seed's plan.
    pub reduction: Reduction,
}

impl Reduction {
    pub(crate) fn quorum(&self, plan: &mut plan::Plan) {
        plan.faults.retain(|kind| !self.without.contains(&format!("{kind:?}")));
        plan.fault_phase_ms = plan.fault_phase_ms.min(self.until_ms.unwrap_or(i64::MAX));
        plan.observers = plan.observers.min(self.most.unwrap_or(usize::MAX));
    }

    pub(crate) fn registry(&self, plan: &mut registry::plan::Plan) {
        plan.faults.retain(|kind| !self.without.contains(&format!("{kind:?}")));
        plan.fault_phase_ms = plan.fault_phase_ms.min(self.until_ms.unwrap_or(i64::MAX));
    }

    pub(crate) fn tables(&self, plan: &mut tables::Plan) {
        plan.faults.retain(|kind| !self.without.contains(&format!("{kind:?}")));
        plan.fault_phase_ms = plan.fault_phase_ms.min(self.until_ms.unwrap_or(i64::MAX));
    }

    pub(crate) fn recovery(&self, plan: &mut recovery::plan::Plan) {
        plan.faults.retain(|kind| !self.without.contains(&format!("{kind:?}")));
        plan.fault_phase_ms = plan.fault_phase_ms.min(self.until_ms.unwrap_or(i64::MAX));
        plan.transferrers = plan.transferrers.min(self.most.unwrap_or(usize::MAX));
    }

    pub(crate) fn cluster(&self, plan: &mut cluster::plan::Plan) {
        plan.faults.retain(|kind| !self.without.contains(&format!("{kind:?}")));
        plan.fault_phase_ms = plan.fault_phase_ms.min(self.until_ms.unwrap_or(i64::MAX));
        let most = self.most.unwrap_or(usize::MAX);
        plan.producers = plan.producers.min(most);
        for members in [&mut plan.members, &mut plan.consumers, &mut plan.sharers] {
            *members = (*members).min(most.saturating_add(1));
        }
        plan.principals = plan.principals.min(most);
        plan.partitions = plan.partitions.min(most.min(100) as i32);
        let least = if plan.combined { 3usize.saturating_sub(plan.controllers) } else { 3 };
        plan.brokers = plan.brokers.min(least.saturating_add(most.saturating_sub(1)));
    }
}

impl Case {
    /// Creates a case without reductions.
    pub fn new(kind: Kind, seed: u64) -> Case {
        Case { kind, seed, reduction: Reduction::default() }
    }

    /// Parses a line of the corpus: kind, seed and reduction options.
    pub fn parse(line: &str) -> Option<Case> {
        let mut words = line.split_whitespace();
        let kind = Kind::from_str(words.next()?, false).ok()?;
        let mut case = Case::new(kind, words.next()?.parse().ok()?);
        while let Some(word) = words.next() {
            let value = words.next()?;
            match word {
                "--without" => case.reduction.without = value.split(',').map(str::to_owned).collect(),
                "--until-ms" => case.reduction.until_ms = Some(value.parse().ok()?),
                "--most" => case.reduction.most = Some(value.parse().ok()?),
                _ => return None,
            }
        }
        Some(case)
    }

    /// Returns the cases that are one reduction smaller.
    pub(crate) fn smaller(&self) -> Vec<Case> {
        let (faults, fault_phase_ms) = self.drawn();
        let with = |change: &dyn Fn(&mut Reduction)| {
            let mut case = self.clone();
            change(&mut case.reduction);
            case
        };
        let mut smaller = vec![with(&|reduction| reduction.until_ms = Some(fault_phase_ms / 2))];
        smaller.extend((self.reduction.most != Some(1)).then(|| with(&|reduction| reduction.most = Some(1))));
        smaller
            .extend(faults.into_iter().map(|kind| with(&|reduction| reduction.without.push(kind.clone()))));
        smaller.push(with(&|reduction| reduction.until_ms = Some(fault_phase_ms * 7 / 8)));
        smaller.retain(|case| case.reduction.until_ms.is_none_or(|until| until > 500));
        smaller
    }

    /// Returns the fault types of this case and the length of its fault injection phase.
    fn drawn(&self) -> (Vec<String>, i64) {
        match self.kind {
            Kind::Quorum => {
                let mut plan = plan::Plan::of_seed(self.seed);
                self.reduction.quorum(&mut plan);
                (plan.faults.iter().map(|kind| format!("{kind:?}")).collect(), plan.fault_phase_ms)
            }
            Kind::Registry => {
                let mut plan = registry::plan::Plan::of_seed(self.seed);
                self.reduction.registry(&mut plan);
                (plan.faults.iter().map(|kind| format!("{kind:?}")).collect(), plan.fault_phase_ms)
            }
            Kind::Tables => {
                let mut plan = tables::Plan::of_seed(self.seed);
                self.reduction.tables(&mut plan);
                (plan.faults.iter().map(|kind| format!("{kind:?}")).collect(), plan.fault_phase_ms)
            }
            Kind::Recovery => {
                let mut plan = recovery::plan::Plan::of_seed(self.seed);
                self.reduction.recovery(&mut plan);
                (plan.faults.iter().map(|kind| format!("{kind:?}")).collect(), plan.fault_phase_ms)
            }
            _ => {
                let mut plan = cluster::plan::Plan::of_seed(self.seed, self.kind);
                self.reduction.cluster(&mut plan);
                (plan.faults.iter().map(|kind| format!("{kind:?}")).collect(), plan.fault_phase_ms)
            }
        }
    }
}

impl fmt::Display for Case {
    /// Formats the case as command line options.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "--only {} --seed {}", self.kind, self.seed)?;
        if !self.reduction.without.is_empty() {
            write!(f, " --without {}", self.reduction.without.join(","))?;
        }
        if let Some(until) = self.reduction.until_ms {
            write!(f, " --until-ms {until}")?;
        }
        if let Some(most) = self.reduction.most {
            write!(f, " --most {most}")?;
        }
        Ok(())
    }
}
