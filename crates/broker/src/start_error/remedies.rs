//! Advice for an operator who has changed `controller.quorum.voters` of an existing quorum.

use super::FILE;

/// The config key that lets a single-voter quorum add a second voter.
pub(crate) const VOTER_CHANGE: &str = "ottla.voter.change.enable";

/// The values for the commands that fix a changed voter list.
pub(crate) struct Remedies {
    /// The stored voters, in the format of `controller.quorum.voters`.
    pub(crate) old: String,
    /// The addresses of the stored voters.
    pub(crate) controllers: String,
    /// The bootstrap option with which the tools reach this node.
    pub(crate) broker: String,
    pub(crate) cluster: String,
    pub(crate) directories: String,
    /// Whether [`VOTER_CHANGE`] may allow the change.
    pub(crate) safe: bool,
}

impl Remedies {
    /// Returns the advice, with `FILE` in place of the configuration file's name.
    pub(crate) fn text(&self) -> String {
        let Remedies { old, controllers, broker, cluster, directories, safe } = self;
        let typed = |line: String| format!("           {line}");
        let text = |line: &str| format!("       {line}");
        let mut lines = vec![
            "    there are three ways to fix this:".to_owned(),
            format!(
                "    1. keep the cluster and add controllers online: write the old list back into {FILE}, then start this node"
            ),
            typed(format!("controller.quorum.voters={old}")),
            typed(format!("bin/kafka-server-start.sh -daemon {FILE}")),
            typed(format!("bin/kafka-features.sh {broker} upgrade --feature kraft.version=1")),
            text(
                "in the new controller's configuration file, NEW, add CONTROLLER to advertised.listeners and replace the voters with",
            ),
            typed(format!("controller.quorum.bootstrap.servers={controllers}")),
            typed(format!("bin/kafka-storage.sh format -t {cluster} --no-initial-controllers -c NEW")),
            typed("bin/kafka-server-start.sh -daemon NEW".to_owned()),
            typed(format!(
                "bin/kafka-metadata-quorum.sh --bootstrap-controller {controllers} --command-config NEW add-controller"
            )),
        ];
        if *safe {
            lines.extend([
                "    2. add a second voter to this single-voter quorum: keep the new list, and start this node once with"
                    .to_owned(),
                typed(format!("bin/kafka-server-start.sh -daemon {FILE} --override {VOTER_CHANGE}=true")),
                text("then start the new controller normally, with the same list; from then on the quorum needs both"),
            ]);
        } else {
            lines.extend([
                format!("    2. --override {VOTER_CHANGE}=true does not help here: it only adds a second voter to a single-voter quorum;"),
                text("any other change could create a majority that lacks committed records"),
            ]);
        }
        lines.extend([
            "    3. delete all data of this cluster and start over: stop its nodes, then run".to_owned(),
            typed(format!("rm -r {directories}")),
            typed("KAFKA_CLUSTER_ID=$(bin/kafka-storage.sh random-uuid)".to_owned()),
            typed(format!("bin/kafka-storage.sh format -t $KAFKA_CLUSTER_ID -c {FILE}")),
            text("and do the same on every other node, with the same cluster id"),
        ]);
        lines.join("\n")
    }
}

/// Substitutes `file` for the placeholder, without touching directory or host names that contain `FILE`.
pub(super) fn with_file(text: &str, file: &str) -> String {
    let named = |text: String, before| text.replace(&format!("{before} {FILE}"), &format!("{before} {file}"));
    ["back into", "-daemon", " -c"].into_iter().fold(text.to_owned(), named)
}
