//! The tasks of one broker.
//!
//! Every broker follows the state topic, because its replicas need the tables' offsets and its catalog their metadata. A table is
//! written by the broker that leads the table's partition of that topic.
//!
//! A table works in *rounds*: it reads what is new, writes files and commits. Between rounds it holds no rows, and only a few tables are
//! in a round at a time, so the memory does not grow with the number of tables.

mod check;
mod convert;
mod external;
mod host;
mod journal;
mod points;
mod read;
mod session;
mod sink;
mod task;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use ottla_base::uuid_text;
use ottla_client::{Cluster, Properties};
use ottla_status::table::{TableCommand, TablesReport};
use ottla_tables::{PartitionCut, TableState};
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tokio::sync::{OnceCell, Semaphore, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout};
use tracing::warn;
use uuid::Uuid;

pub use external::{CatalogSettings, ExternalCatalog};
pub use host::{Boxed, Host, Settings, StateTopic, Topic, View};
pub use journal::STATE_PARTITIONS;

use crate::error::Result;
use crate::table::Store;
use journal::{Journal, Journals};
use points::Points;
use task::Control;

/// The namespace of the tables, and that of their dead letters. Each is also a folder of the warehouse.
pub(crate) const NAMESPACES: [&str; 2] = ["kafka", "dead_letters"];
/// The time between two reads of the state topic.
const FOLLOW_INTERVAL: Duration = Duration::from_secs(2);

/// Writes the tables that belong to one broker.
pub struct Agent {
    host: Arc<dyn Host>,
    pub(crate) settings: Settings,
    view: watch::Sender<Arc<View>>,
    store: OnceLock<Store>,
    /// For the state topic, and for the tables' topics, whose fetches would delay it.
    clusters: [OnceCell<Cluster>; 2],
    journals: Mutex<Option<Arc<Journals>>>,
    /// One for each table that may be in a round.
    slots: Semaphore,
    points: Points,
    tables: Mutex<BTreeMap<String, (Arc<Control>, AbortHandle)>>,
    /// Why no table can be written.
    problem: Mutex<Option<String>>,
}

impl Agent {
    /// Creates an agent without tables.
    pub fn new(host: Arc<dyn Host>, settings: Settings) -> Arc<Agent> {
        Arc::new(Agent {
            view: watch::Sender::default(),
            store: OnceLock::new(),
            clusters: Default::default(),
            journals: Mutex::default(),
            slots: Semaphore::new(settings.threads),
            points: Points::default(),
            tables: Mutex::default(),
            problem: Mutex::default(),
            host,
            settings,
        })
    }

    /// Replaces what the agent knows of the cluster.
    pub fn update(&self, view: View) {
        self.view
            .send_if_modified(|known| **known != view && std::mem::replace(known, view.into()) != *known);
    }

    /// Runs until it is dropped. Tables convert records on the runtime's threads, so it needs one more than [`Settings::threads`].
    pub async fn run(self: Arc<Self>) {
        self.settings
            .warehouse
            .iter()
            .for_each(|warehouse| _ = self.store.set(warehouse.open(Handle::current())));
        let (mut views, mut tasks, mut followers) = (self.view.subscribe(), JoinSet::new(), JoinSet::new());
        tasks.spawn(points::run(self.clone()));
        loop {
            let view = views.borrow_and_update().clone();
            let problem = self.open_state_topic(&view, &mut followers).await.err();
            if let Some(why) = problem.as_ref().filter(|why| self.problem.lock().as_ref() != Some(why)) {
                warn!("[Tables] {why}; trying again");
            }
            *self.problem.lock() = problem;
            self.reconcile(&view, &mut tasks);
            self.host.set_floors(self.floors(&view));
            while tasks.try_join_next().is_some() {}
            let _ = timeout(FOLLOW_INTERVAL, views.changed()).await;
        }
    }

    /// Creates the state topic if it is needed, and follows its partitions.
    async fn open_state_topic(
        self: &Arc<Self>,
        view: &View,
        followers: &mut JoinSet<()>,
    ) -> Result<(), String> {
        let id = view.state.as_ref().map(|state| state.id);
        if self.journals().map(|it| it.topic_id) != id {
            std::mem::take(&mut *self.tables.lock()).into_values().for_each(|(_, task)| task.abort());
            let journals = id.map(Journals::new).map(Arc::new);
            *followers = JoinSet::new();
            for journal in journals.iter().flat_map(|it| it.partitions.clone()) {
                followers.spawn(self.clone().follow(journal));
            }
            *self.journals.lock() = journals;
        }
        match &view.state {
            None if view.topics.is_empty() => Ok(()),
            None => self.host.create_state_topic().await,
            Some(state) if state.leaders.len() < STATE_PARTITIONS => Err(format!(
                "{} has too few partitions; increase them to {STATE_PARTITIONS}",
                ottla_base::TABLES_TOPIC
            )),
            Some(_) => Ok(()),
        }
    }

    async fn follow(self: Arc<Self>, journal: Arc<Journal>) {
        loop {
            // A table reports the failures of its own partition.
            let _ = journal.catch_up(&self).await;
            sleep(FOLLOW_INTERVAL).await;
        }
    }

    /// Starts and stops the tasks of the tables.
    fn reconcile(self: &Arc<Self>, view: &View, tasks: &mut JoinSet<()>) {
        let Some(journals) = self.journals() else { return };
        let mut names = self.names(view);
        names.retain(|name| journals.of(name).leader(view) == Some(self.settings.node_id));
        let mut tables = self.tables.lock();
        tables.extract_if(.., |name, _| !names.contains(name)).for_each(|(_, (_, task))| task.abort());
        for name in names {
            let topic = view.topics.get(&name);
            let start = || {
                let control = Arc::new(Control::new(&name, journals.of(&name).clone(), topic));
                (control.clone(), tasks.spawn(task::run(self.clone(), control)))
            };
            tables.entry(name.clone()).or_insert_with(start).0.update(topic);
        }
    }

    /// Returns the topics that have a table or need one.
    fn names(&self, view: &View) -> BTreeSet<String> {
        view.topics.keys().cloned().chain(self.journals().into_iter().flat_map(|it| it.names())).collect()
    }

    fn floors(&self, view: &View) -> BTreeMap<Uuid, Vec<i64>> {
        let floors = |(name, topic): (&String, &Arc<Topic>)| {
            let state = self.state(name).filter(|state| state.topic_id == uuid_text::encode(&topic.id));
            let mut offsets: Vec<i64> =
                state.iter().flat_map(|it| &it.cut).map(PartitionCut::resume_offset).collect();
            offsets.resize(topic.leaders.len(), 0);
            (topic.id, offsets)
        };
        view.topics.iter().map(floors).collect()
    }

    /// Returns when a table that has just got its slot must stop reading. A backlog is committed in such steps, which are shorter if
    /// other tables may be waiting.
    fn round_deadline(&self) -> Instant {
        Instant::now() + Duration::from_secs(if self.slots.available_permits() == 0 { 4 } else { 20 })
    }

    fn journals(&self) -> Option<Arc<Journals>> {
        self.journals.lock().clone()
    }

    fn view(&self) -> Arc<View> {
        self.view.borrow().clone()
    }

    /// Returns a table's state as it was last read.
    fn state(&self, name: &str) -> Option<Arc<TableState>> {
        self.journals()?.of(name).state(name).ok().flatten()
    }

    /// Returns the state of a table that the catalog has. That of a deleted topic is hidden once another topic has the name.
    pub(crate) fn served_state(&self, name: &str) -> Option<Arc<TableState>> {
        self.state(name).filter(|state| {
            self.host.topic_id(name).is_none_or(|id| state.topic_id == uuid_text::encode(&id))
        })
    }

    pub(crate) fn table_names(&self) -> BTreeSet<String> {
        self.names(&self.view())
    }

    /// Reads the latest commits of a table, or of all. While the state topic is unavailable, what was read before will do.
    pub(crate) async fn refresh(&self, name: Option<&str>) -> Result<()> {
        let Some(journals) = self.journals() else {
            return if self.view().state.is_some() {
                Err("the tables are being loaded".into())
            } else {
                Ok(())
            };
        };
        let read = async {
            for journal in
                name.map_or(&journals.partitions[..], |name| std::slice::from_ref(journals.of(name)))
            {
                journal
                    .catch_up(self)
                    .await
                    .or_else(|error| if journal.was_read() { Ok(()) } else { Err(error) })?;
            }
            Ok(())
        };
        timeout(Duration::from_secs(5), read)
            .await
            .unwrap_or_else(|_| Err("the state topic does not respond".into()))
    }

    pub(crate) fn store(&self) -> Result<&Store> {
        let missing = || {
            format!(
                "ottla.iceberg.warehouse is not set on broker {}; set it on every node",
                self.settings.node_id
            )
            .into()
        };
        self.store.get().ok_or_else(missing)
    }

    async fn connect(&self, which: usize) -> Result<&Cluster> {
        let connect = async || {
            let (address, security) = self.host.listener();
            let properties = Properties::new()
                .with("client.id", "ottla-tables")
                .with("allow.auto.create.topics", "false")
                .with("request.timeout.ms", "12000")
                .with("default.api.timeout.ms", "12000");
            Ok(Cluster::connect_secured(&address, &properties, security).await?)
        };
        self.clusters[which].get_or_try_init(connect).await
    }

    async fn state_cluster(&self) -> Result<&Cluster> {
        self.connect(0).await
    }

    async fn cluster(&self) -> Result<&Cluster> {
        self.connect(1).await
    }

    /// Returns the state of the tables whose topics are `visible`.
    pub fn report(&self, visible: impl Fn(&str) -> bool) -> TablesReport {
        let controls: Vec<_> = self.tables.lock().values().map(|(control, _)| control.clone()).collect();
        TablesReport {
            tables: controls
                .iter()
                .filter(|it| it.has_status() && visible(&it.name))
                .map(|it| it.status(self.settings.node_id))
                .collect(),
            topics: self.table_names().into_iter().filter(|name| visible(name)).collect(),
            problem: self.problem.lock().clone(),
        }
    }

    /// Starts a command. Its result shows in [`Agent::report`].
    ///
    /// # Errors
    /// This broker does not write the table.
    pub fn command(&self, command: TableCommand) -> Result<(), String> {
        let control = self.tables.lock().get(&command.topic).map(|(control, _)| control.clone());
        control
            .ok_or_else(|| {
                format!(
                    "broker {} does not write the table {}; try again",
                    self.settings.node_id, command.topic
                )
            })?
            .request(command.action)
    }
}
