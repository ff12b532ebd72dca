"""Prints the rows of the workload's tables, as one of Iceberg's readers finds them.

Usage: readers.py duckdb|pyiceberg|spark CATALOG_URL, or readers.py -csv -c SQL in place of DuckDB's shell

The environment has the credentials for S3, and for Spark its jars in CLASSPATH.
"""

import json
import os
import sys

QUERIES = [
    "SELECT _kafka_partition, _kafka_offset, amount, l.user, lines FROM ottla.kafka.ledger l WHERE _kafka_timestamp > TIMESTAMP '2020-01-01'",
    "SELECT _kafka_key, _kafka_value FROM ottla.kafka.users",
]


def connect():
    import duckdb
    import duckdb_extensions

    connection = duckdb.connect(config={"autoinstall_known_extensions": False})
    for extension in ["httpfs", "avro", "iceberg"]:
        duckdb_extensions.import_extension(extension, con=connection)
        connection.sql(f"LOAD {extension}")
    return connection


def with_duckdb(url):
    connection = connect()
    if endpoint := os.environ.get("S3_ENDPOINT"):
        keys = f"KEY_ID '{os.environ['AWS_ACCESS_KEY_ID']}', SECRET '{os.environ['AWS_SECRET_ACCESS_KEY']}'"
        connection.sql(f"CREATE SECRET (TYPE s3, {keys}, ENDPOINT '{endpoint}', URL_STYLE 'path', USE_SSL false)")
    connection.sql(f"ATTACH '' AS ottla (TYPE iceberg, ENDPOINT '{url}', AUTHORIZATION_TYPE 'none')")
    return [connection.sql(query).fetchall() for query in QUERIES]


def with_pyiceberg(url):
    from pyiceberg.catalog import load_catalog

    catalog = load_catalog("ottla", type="rest", uri=url)
    ledger, users = (catalog.load_table(("kafka", name)) for name in ["ledger", "users"])
    for snapshot in ledger.snapshots()[-10:]:
        try:
            amounts = ledger.scan(snapshot_id=snapshot.snapshot_id, selected_fields=("amount",)).to_arrow()["amount"]
        except OSError:
            # Its files may be gone only if it has expired meanwhile.
            if catalog.load_table(("kafka", "ledger")).snapshot_by_id(snapshot.snapshot_id):
                raise
            continue
        assert sum(amounts.to_pylist()) == 0, f"snapshot {snapshot.sequence_number} has a part of a transaction"
    scans = [
        (ledger.scan("_kafka_timestamp > '2020-01-01T00:00:00+00:00'"), ["_kafka_partition", "_kafka_offset", "amount", "user", "lines"]),
        (users.scan(), ["_kafka_key", "_kafka_value"]),
    ]
    return [[[row[name] for name in names] for row in scan.to_arrow().to_pylist()] for scan, names in scans]


def with_spark(url):
    from pyspark.sql import SparkSession

    settings = {
        "spark.driver.extraClassPath": os.environ["CLASSPATH"],
        "spark.driver.host": "127.0.0.1",
        "spark.ui.enabled": "false",
        "spark.sql.catalog.ottla": "org.apache.iceberg.spark.SparkCatalog",
        "spark.sql.catalog.ottla.type": "rest",
        "spark.sql.catalog.ottla.uri": url,
    }
    spark = SparkSession.builder.master("local[1]").config(map=settings).getOrCreate()
    assert spark.sql("SELECT file_path FROM ottla.kafka.users.files").collect()
    return [spark.sql(query).collect() for query in QUERIES]


if sys.argv[1] == "-csv":
    result = connect().sql(sys.argv[3])
    for row in [result.columns, *result.fetchall()]:
        print(",".join(map(str, row)))
else:
    entries, keys = {"duckdb": with_duckdb, "pyiceberg": with_pyiceberg, "spark": with_spark}[sys.argv[1]](sys.argv[2])
    entries = sorted([*row[:4], [[line["sku"], line["count"]] for line in row[4]]] for row in entries)
    print(json.dumps({"ledger": entries, "users": sorted([bytes(key).decode(), value] for key, value in keys)}))
