"""kafka-python:  kafka_python.py BOOTSTRAP TOPIC END"""

import sys

from kafka import KafkaConsumer, TopicPartition

# Version 2.0.2 gives out what ends a transaction as if it were a record.
MARKERS = (b"\0\0\0\0", b"\0\0\0\1")
bootstrap, topic, end = sys.argv[1], sys.argv[2], int(sys.argv[3])
place = TopicPartition(topic, 0)
consumer = KafkaConsumer(bootstrap_servers=bootstrap, enable_auto_commit=False, max_partition_fetch_bytes=20000)
consumer.assign([place])
consumer.seek_to_beginning(place)
while consumer.position(place) < end:
    for record in consumer.poll(timeout_ms=200).get(place, []):
        if record.key in MARKERS:
            continue
        value = "(none)" if record.value is None else record.value.decode()
        print(record.offset, record.key.decode(), value, sep="\t")
print("position", consumer.position(place))
