# A drop-in replacement for the apache/kafka image, with the same variables, paths and ports.
#
#   cargo xtask dist
#   docker build -t ottla -f packaging/container/Dockerfile target/dist
#   docker run -p 9092:9092 ottla

FROM debian:bookworm-slim

RUN useradd --uid 1000 --user-group --create-home --shell /bin/bash appuser \
 && mkdir -p /etc/kafka/docker /etc/kafka/secrets /var/lib/kafka/data /mnt/shared/config /usr/logs

COPY ottla /opt/kafka
COPY ottla/container/run ottla/container/security /etc/kafka/docker/

RUN chown -R appuser:appuser /opt/kafka/config /etc/kafka /var/lib/kafka /mnt/shared/config /usr/logs \
 && mkdir -p /opt/kafka/logs && chown appuser:appuser /opt/kafka/logs

USER appuser
ENV PATH=/opt/kafka/bin:$PATH
EXPOSE 9092
VOLUME ["/etc/kafka/secrets", "/var/lib/kafka/data", "/mnt/shared/config"]
# Another node being down must not cause this one to be restarted.
HEALTHCHECK --interval=10s --timeout=5s --start-period=60s CMD /opt/kafka/bin/ottla health >/dev/null; test $? -le 1
CMD ["/etc/kafka/docker/run"]
