//! Options that several tools share, with identical help text.

options! {
    /// `--bootstrap-server`.
    pub(crate) KAFKA_SERVER

    Text "--bootstrap-server" <"server to connect to">, "REQUIRED: The Kafka server to connect to.";
}

options! {
    /// `--bootstrap-server`, as worded by `kafka-broker-api-versions` and `kafka-delete-records`.
    pub(crate) BOOTSTRAP

    Text "--bootstrap-server" <"server(s) to use for bootstrapping">, "REQUIRED: The server to connect to.";
}

options! {
    /// `--bootstrap-server`, as worded by the tools that also take `--bootstrap-controller`.
    pub(crate) BROKERS

    Text "--bootstrap-server" <>,
        "A comma-separated list of host:port pairs to use for establishing the connection to the Kafka \
        cluster.";
}

options! {
    /// `--command-config`.
    pub(crate) ADMIN_CONFIG

    Text "--command-config" <"command config property file">,
        "Property file containing configs to be passed to Admin Client.";
}

options! {
    /// `--command-config`, as worded by `kafka-reassign-partitions` and `kafka-log-dirs`.
    pub(crate) ADMIN_FILE

    Text "--command-config" <"Admin client property file">,
        "Property file containing configs to be passed to Admin Client.";
}

options! {
    /// The options common to the share and streams group tools.
    pub(crate) GROUPS

    Long "--timeout" <"timeout (ms)"> = "30000",
        "The timeout that can be set for some use cases. For example, it can be used when describing the \
        group to specify the maximum amount of time in milliseconds to wait before the group stabilizes.";
    Flag "--members",
        "Describe members of the group. This option may be used with the --describe option only.";
    Flag "--execute", "Execute the offset reset operation. Supported operation: reset-offsets.";
    Flag "--export",
        "Generate offset reset information in CSV format for export to a file. Supported operation: \
        reset-offsets.";
}

options! {
    /// The options that reset to the earliest or latest offset.
    pub(crate) TO_AN_END

    Flag "--to-earliest", "Reset offsets to earliest offset.";
    Flag "--to-latest", "Reset offsets to latest offset.";
}

options! {
    /// The reset options common to all group tools.
    pub(crate) RESET

    Flag "--to-current", "Reset offsets to current offset.";
    Long "--to-offset" <"offset">, "Reset offsets to a specific offset.";
    Text "--from-file" <"path to CSV file">, "Reset offsets to values defined in CSV file.";
    Text "--to-datetime" <"datetime">,
        "Reset offsets to offset from datetime. Format: 'YYYY-MM-DDThh:mm:ss.sss'";
}
