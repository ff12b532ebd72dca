# An image for the brokers and controllers of the Strimzi operator (spec.kafka.image).
#
#   cargo xtask dist
#   docker build -t ottla-strimzi -f packaging/strimzi/Dockerfile target/dist

FROM debian:bookworm-slim

RUN apt-get update -qq \
 && DEBIAN_FRONTEND=noninteractive apt-get install -qq --no-install-recommends ca-certificates \
 && rm -rf /var/lib/apt/lists/* \
 && useradd --uid 1001 --gid 0 --create-home kafka

COPY ottla /opt/kafka
COPY ottla/strimzi/kafka_run.sh ottla/strimzi/kafka_liveness.sh ottla/strimzi/kafka_readiness.sh /opt/kafka/

USER 1001:0
ENV PATH=/opt/kafka/bin:$PATH \
    KAFKA_HOME=/opt/kafka
WORKDIR /opt/kafka
CMD ["/opt/kafka/kafka_run.sh"]
