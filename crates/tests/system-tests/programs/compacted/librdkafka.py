"""confluent-kafka (librdkafka):  librdkafka.py BOOTSTRAP TOPIC END"""

import sys

from confluent_kafka import OFFSET_BEGINNING, Consumer, TopicPartition

bootstrap, topic, end = sys.argv[1], sys.argv[2], int(sys.argv[3])
consumer = Consumer({
    "bootstrap.servers": bootstrap,
    "group.id": f"{topic}-librdkafka",
    "enable.auto.commit": False,
    "isolation.level": "read_committed",
    "max.partition.fetch.bytes": 20000,
})
place = TopicPartition(topic, 0, OFFSET_BEGINNING)
consumer.assign([place])
while consumer.position([place])[0].offset < end:
    record = consumer.poll(0.2)
    if record is None:
        continue
    if record.error():
        raise SystemExit(str(record.error()))
    value = "(none)" if record.value() is None else record.value().decode()
    print(record.offset(), record.key().decode(), value, sep="\t")
print("position", consumer.position([place])[0].offset)
consumer.close()
