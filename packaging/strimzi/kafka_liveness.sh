#!/bin/sh
# The liveness probe. The node responds from its start on, also while it recovers its logs or waits for a quorum.
exec /opt/kafka/bin/ottla node check live --url http://127.0.0.1:9404
