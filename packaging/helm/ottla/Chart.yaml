apiVersion: v2
name: ottla
description: A Kafka-compatible cluster with a dynamic KRaft quorum.
type: application
version: 0.4.0
appVersion: 0.4.0
# The StatefulSet controller sets the label apps.kubernetes.io/pod-index since 1.28.
kubeVersion: ">=1.28.0-0"
keywords: [kafka, kraft, streaming]
