# Three nodes, each a broker and a controller, without TLS or authentication. Build the image as its Dockerfile
# describes, then run `docker compose up --wait`.
#
#   clients on the host          localhost:9092,localhost:9093,localhost:9094
#   clients in other containers  kafka-1:9092,kafka-2:9092,kafka-3:9092
#   console                      http://localhost:8781/
#   schema registry              http://localhost:8081, or http://kafka-1:8081 in other containers

name: ottla

x-node: &node
  image: ${OTTLA_IMAGE:-ottla}
  restart: unless-stopped
  # Allow time for a controlled shutdown.
  stop_grace_period: 3m
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-environment: &environment
  # For a cluster that matters, generate your own id with `ottla kafka-storage random-uuid`.
  CLUSTER_ID: ${CLUSTER_ID:-5L6g3nShT-eMCtK--X86sw}
  KAFKA_PROCESS_ROLES: broker,controller
  KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka-1:9093,2@kafka-2:9093,3@kafka-3:9093
  KAFKA_LISTENERS: INTERNAL://:9092,CONTROLLER://:9093,HOST://:19092
  KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT,HOST:PLAINTEXT
  KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
  KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
  KAFKA_DEFAULT_REPLICATION_FACTOR: 3
  KAFKA_MIN_INSYNC_REPLICAS: 2
  # The console shows records. Like the brokers, it is published only on the host's loopback address.
  KAFKA_OTTLA_OPS_ANONYMOUS: all
  KAFKA_OTTLA_SCHEMA_REGISTRY_LISTENER: 0.0.0.0:8081

services:
  kafka-1:
    <<: *node
    hostname: kafka-1
    environment:
      <<: *environment
      KAFKA_NODE_ID: 1
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka-1:9092,HOST://localhost:9092
    ports:
      - 127.0.0.1:9092:19092
      - 127.0.0.1:8781:8781
      - 127.0.0.1:8081:8081
    volumes:
      - data-1:/var/lib/kafka/data

  kafka-2:
    <<: *node
    hostname: kafka-2
    environment:
      <<: *environment
      KAFKA_NODE_ID: 2
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka-2:9092,HOST://localhost:9093
    ports:
      - 127.0.0.1:9093:19092
      - 127.0.0.1:8782:8781
      - 127.0.0.1:8082:8081
    volumes:
      - data-2:/var/lib/kafka/data

  kafka-3:
    <<: *node
    hostname: kafka-3
    environment:
      <<: *environment
      KAFKA_NODE_ID: 3
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka-3:9092,HOST://localhost:9094
    ports:
      - 127.0.0.1:9094:19092
      - 127.0.0.1:8783:8781
      - 127.0.0.1:8083:8081
    volumes:
      - data-3:/var/lib/kafka/data

volumes:
  data-1:
  data-2:
  data-3:
