//! Topics as Apache Iceberg tables.

keys! {
    ICEBERG

    Password internal "ottla.iceberg.catalog.credential" = null, Any, Low, ReadOnly, Served,
        "Not in Kafka. CLIENT_ID:CLIENT_SECRET, with which the broker gets an OAuth 2 token for the external Iceberg catalog.";
    String internal "ottla.iceberg.catalog.scope" = "catalog", NonEmpty, Low, ReadOnly, Served,
        "Not in Kafka. The scope of the token for the external Iceberg catalog.";
    Password internal "ottla.iceberg.catalog.token" = null, Any, Low, ReadOnly, Served,
        "Not in Kafka. A bearer token for the external Iceberg catalog.";
    String internal "ottla.iceberg.catalog.token.url" = null, NonEmpty, Low, ReadOnly, Served,
        "Not in Kafka. The token endpoint for the external Iceberg catalog. The default is the catalog's own.";
    String internal "ottla.iceberg.catalog.url" = null, NonEmpty, Low, ReadOnly, Served,
        "Not in Kafka. The URL of an external Iceberg REST catalog that gets the tables too.";
    String internal "ottla.iceberg.catalog.warehouse" = null, NonEmpty, Low, ReadOnly, Served,
        "Not in Kafka. The name that the external Iceberg catalog has for the warehouse.";
    Long internal "ottla.iceberg.default.commit.interval.ms" = "60000", Between(100.0, 86400000.0), Medium, ReadOnly, Served,
        "Not in Kafka. Time in ms between the commits of an Iceberg table, unless its topic sets ottla.iceberg.commit.interval.ms.";
    Long internal "ottla.iceberg.snapshot.retention.ms" = "3600000", AtLeast(1000.0), Low, ReadOnly, Served,
        "Not in Kafka. Time in ms for which a snapshot of an Iceberg table stays readable after the next one. It must exceed the longest query.";
    Int internal "ottla.iceberg.threads" = "2", Between(1.0, 256.0), Low, ReadOnly, Served,
        "Not in Kafka. Number of Iceberg tables that this broker writes at a time. Each takes up to a core and about 80 MiB.";
    String internal "ottla.iceberg.warehouse" = null, NonEmpty, Medium, ReadOnly, Served,
        "Not in Kafka. Location of the Iceberg tables: s3://BUCKET/PREFIX, gs://, az:// or file:///FOLDER. Set it on every node. The keys ottla.iceberg.storage.* are those of rsm.config.storage.*.";
}
