# A drop-in replacement for the apache/kafka image, with the same variables, paths and ports.
# It runs under any user id, and with a read-only root file system.
#
#   cargo xtask dist
#   docker build -t ottla -f packaging/container/Dockerfile target/dist
#   docker run -p 9092:9092 ottla
#
# For the schema registry, add: -p 8081:8081 -e KAFKA_OTTLA_SCHEMA_REGISTRY_LISTENER=0.0.0.0:8081

FROM debian:bookworm-slim

# The certificate authorities verify OAuth issuers and other TLS peers when no trust store is configured.
RUN apt-get update -qq \
 && DEBIAN_FRONTEND=noninteractive apt-get install -qq --no-install-recommends ca-certificates \
 && rm -rf /var/lib/apt/lists/* \
 && useradd --uid 1000 --user-group --create-home --shell /bin/bash appuser \
 && mkdir -p /etc/kafka/docker /etc/kafka/secrets /var/lib/kafka/data /mnt/shared/config /usr/logs

COPY ottla /opt/kafka
COPY ottla/container/run ottla/container/security ottla/container/common ottla/container/health /etc/kafka/docker/

# A new volume takes the mode of its mount point, and the user id is not known yet.
RUN mkdir -p /opt/kafka/logs \
 && chown -R appuser:appuser /opt/kafka/config /opt/kafka/logs /etc/kafka /var/lib/kafka /mnt/shared/config /usr/logs \
 && chmod 1777 /var/lib/kafka/data

# Numeric, so that Kubernetes can verify runAsNonRoot.
USER 1000
ENV PATH=/opt/kafka/bin:$PATH \
    OTTLA_DATA=/var/lib/kafka/data \
    OTTLA_OPS_DEFAULT=0.0.0.0:8781 \
    OTTLA_STATE_IN="/tmp /dev/shm"
EXPOSE 9092
VOLUME ["/etc/kafka/secrets", "/var/lib/kafka/data", "/mnt/shared/config"]
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s CMD ["/etc/kafka/docker/health"]
CMD ["/etc/kafka/docker/run"]
