"""kafka-python writes a record over TLS and by SCRAM, and reads it back.

    python scram.py BOOTSTRAP CA MECHANISM USER PASSWORD TOPIC
"""

import sys

from kafka import KafkaConsumer, KafkaProducer

bootstrap, ca, mechanism, user, password, topic = sys.argv[1:]
login = {
    "bootstrap_servers": bootstrap,
    "security_protocol": "SASL_SSL",
    "ssl_cafile": ca,
    "sasl_mechanism": mechanism,
    "sasl_plain_username": user,
    "sasl_plain_password": password,
}
wanted = f"kafka-python {mechanism}"
producer = KafkaProducer(**login)
producer.send(topic, wanted.encode()).get(20)
producer.close()
consumer = KafkaConsumer(topic, auto_offset_reset="earliest", consumer_timeout_ms=20000, **login)
if not any(record.value.decode() == wanted for record in consumer):
    sys.exit("nothing came")
print(wanted)
