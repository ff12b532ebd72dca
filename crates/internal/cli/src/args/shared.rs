//! Option tables that several tools share.

options! {
    /// The `--bootstrap-server` option.
    pub SERVER

    Text "--bootstrap-server" <"server to connect to">, "REQUIRED: The server(s) to connect to.";
}

options! {
    /// The `--topic` option of consumers.
    pub TOPIC

    Text "--topic" <"topic">, "The topic to consume from.";
}

options! {
    /// The `--include` option of consumers.
    pub TOPICS

    Text "--include" <"Java regex (String)">,
        "Regular expression specifying list of topics to include for consumption.";
}

options! {
    /// The options shared by the console consumer and the console share consumer.
    pub CONSOLE

    Text "--consumer-property" <"consumer_prop">,
        "(DEPRECATED) Consumer config properties in the form key=value. This option will be removed in a \
        future version. Use --command-property instead.";
    Text "--command-property" <"consumer_prop">, "Consumer config properties in the form key=value.";
    Text "--command-config" <"config file">,
        "Consumer config properties file. Note that [command-property] takes precedence over this config.";
    Text "--formatter-config" <"config file">,
        "Config properties file to initialize the message formatter. Note that [formatter-property] takes \
        precedence over this config.";
    Integer "--max-messages" <"num_messages">,
        "The maximum number of messages to consume before exiting. If not set, consumption is continual.";
    Text "--key-deserializer" <"deserializer for keys">,
        "The name of the class to use for deserializing keys.";
    Text "--value-deserializer" <"deserializer for values">,
        "The name of the class to use for deserializing values.";
}

options! {
    /// The options shared by the two consumer performance tools.
    pub MEASURED

    Integer "--socket-buffer-size" <"size"> = "2097152", "The size of the tcp RECV size.";
    Text "--command-config" <"config file">, "Config properties file.";
    Flag "--print-metrics", "Print out the metrics.";
    Flag "--show-detailed-stats",
        "If set, stats are reported for each reporting interval as configured by reporting-interval.";
    Long "--timeout" ["milliseconds"] = "10000",
        "The maximum allowed time in milliseconds between returned records.";
    Long "--messages" <"count">,
        "(DEPRECATED) The number of records to consume. This option will be removed in a future version. Use \
        --num-records instead.";
    Long "--num-records" <"count">, "REQUIRED: The number of records to consume.";
    Long "--reporting-interval" <"interval_ms"> = "5000",
        "Interval in milliseconds at which to print progress info.";
    Text "--date-format" <"date format"> = "yyyy-MM-dd HH:mm:ss:SSS",
        "The date format to use for formatting the time field. See java.text.SimpleDateFormat for options.";
    Flag "--hide-header", "If set, skips printing the header for the stats.";
}
