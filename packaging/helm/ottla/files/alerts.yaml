# Prometheus alert rules for Ottla. They expect one scrape job per cluster for the nodes' metrics, and work with
# every value of ottla.metrics.names. Each runbook_url is a section of Ottla's troubleshooting guide.
#
# A node that is down has no series, and a target that has left service discovery does not even have `up`. The rules
# therefore compare with what existed in the last day. While a target remains, ALERTS keeps its alert firing after that.
groups:
  - name: ottla-availability
    rules:
      # If Prometheus has never scraped a node, only the label ottla_target="node" or the job name "ottla" identifies it.
      # A node that keeps failing and misses most scrapes counts as down, so that a rare success does not reset `for`.
      - alert: OttlaClusterDown
        expr: >-
          (
            group by (namespace, job) (last_over_time(ottla_build_info[1d]))
            or group by (namespace, job) (up == 0 and on (namespace, job) ALERTS{alertname="OttlaClusterDown"})
            or group by (namespace, job) (up{ottla_target="node"} == 0 or up{job="ottla"} == 0)
          )
          unless on (namespace, job) (
            ottla_build_info unless on (namespace, job, instance) (avg_over_time(up[5m]) < 0.5 and resets(up[15m]) > 1)
          )
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus cannot scrape any node of {{ $labels.job }}."
          runbook_url: docs/guides/troubleshooting.md#every-node-is-down
      # A target that is gone may have been scaled down. If not, OttlaBrokerFenced or OttlaControllerMissing fires.
      - alert: OttlaNodeDown
        expr: >-
          (up == 0 or (avg_over_time(up[5m]) < 0.5 and resets(up[15m]) > 1)) and on (namespace, job, instance)
          (last_over_time(ottla_build_info[1d]) or ALERTS{alertname="OttlaNodeDown"})
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Prometheus cannot scrape the node {{ $labels.instance }}."
          runbook_url: docs/guides/troubleshooting.md#a-node-crashed-or-was-killed
      - alert: OttlaControllerMissing
        expr: >-
          max by (namespace, job) (
            {__name__=~"kafka_server_raft_?metrics_number_of_voters"}
            and on (namespace, job, instance) kafka_controller_kafkacontroller_activecontrollercount == 1
          )
          - count by (namespace, job) (kafka_controller_kafkacontroller_activecontrollercount) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} voters of the metadata quorum of {{ $labels.job }} report no metrics."
          runbook_url: docs/guides/troubleshooting.md#a-node-crashed-or-was-killed
      - alert: OttlaBrokerFenced
        expr: max by (namespace, job) (kafka_controller_kafkacontroller_fencedbrokercount) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} registered brokers of {{ $labels.job }} are not serving."
          runbook_url: docs/guides/troubleshooting.md#a-broker-is-fenced
      # Only controllers report activecontrollercount. Where none has been scraped for a day, the brokers show that
      # the metadata log stands still. An active controller appends to it every metadata.max.idle.interval.ms.
      - alert: OttlaNoActiveController
        expr: >-
          (
            group by (namespace, job) (last_over_time(kafka_controller_kafkacontroller_activecontrollercount[1d]))
            or max by (namespace, job) ({__name__=~"kafka_server_raft_?metrics_high_watermark"})
              == max by (namespace, job) ({__name__=~"kafka_server_raft_?metrics_high_watermark"} offset 3m)
          )
          unless on (namespace, job) kafka_controller_kafkacontroller_activecontrollercount == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has no active controller, so it cannot elect partition leaders."
          runbook_url: docs/guides/troubleshooting.md#no-active-controller
      # The last sample of a former leader can stay visible for 5 minutes, so only recent samples count.
      - alert: OttlaMultipleActiveControllers
        expr: >-
          count by (namespace, job) (group by (namespace, job, instance) (
            kafka_controller_kafkacontroller_activecontrollercount == 1
            and last_over_time(kafka_controller_kafkacontroller_activecontrollercount[2m])
          )) > 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has {{ $value }} active controllers, so its nodes belong to different quorums."
          runbook_url: docs/guides/troubleshooting.md#several-controllers-are-active
      - alert: OttlaOfflinePartitions
        expr: max by (namespace, job) (kafka_controller_kafkacontroller_offlinepartitionscount) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have no leader."
          runbook_url: docs/guides/troubleshooting.md#partitions-are-offline
  - name: ottla-replication
    rules:
      - alert: OttlaUnderMinIsrPartitions
        expr: sum by (namespace, job) (kafka_server_replicamanager_underminisrpartitioncount) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} reject acks=all writes."
          runbook_url: docs/guides/troubleshooting.md#producing-fails-with-not_enough_replicas
      - alert: OttlaUnderReplicatedPartitions
        expr: sum by (namespace, job) (kafka_server_replicamanager_underreplicatedpartitions) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.job }} have replicas outside the ISR."
          runbook_url: docs/guides/troubleshooting.md#partitions-are-under-replicated
      - alert: OttlaUncleanLeaderElection
        expr: >-
          sum by (namespace, job)
          (increase({__name__=~"kafka_controller_controllerstats_uncleanleaderelections(persec)?(_total)?"}[15m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "An out-of-sync replica became a leader in {{ $labels.job }}. Records may be lost."
          runbook_url: docs/guides/troubleshooting.md#an-unclean-leader-election-happened
  - name: ottla-resources
    rules:
      - alert: OttlaLogDirectoryOffline
        expr: kafka_log_logmanager_offlinelogdirectorycount > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $value }} log directories of {{ $labels.instance }} have failed."
          runbook_url: docs/guides/troubleshooting.md#a-log-directory-is-offline
      - alert: OttlaLogDirectoryStalled
        expr: ottla_log_directory_stalled == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.directory }} on {{ $labels.instance }} does not respond."
          runbook_url: docs/guides/troubleshooting.md#a-log-directory-is-stalled
      - alert: OttlaDiskSpaceLow
        expr: ottla_log_directory_full_level == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.directory }} on {{ $labels.instance }} is nearly full."
          runbook_url: docs/guides/troubleshooting.md#a-disk-is-full
      - alert: OttlaDiskFull
        expr: ottla_log_directory_full_level >= 2
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.directory }} on {{ $labels.instance }} is full and rejects records."
          runbook_url: docs/guides/troubleshooting.md#a-disk-is-full
      - alert: OttlaDataAlarm
        expr: ottla_data_alarms > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has {{ $value }} alarms of kind {{ $labels.kind }}, and keeps their data."
          runbook_url: docs/guides/troubleshooting.md#a-node-raises-a-data-alarm
      - alert: OttlaScrubBehind
        expr: ottla_scrub_unchecked_age_seconds > 2 * (ottla_scrub_interval_seconds > 0)
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has data that was not checked for two scrub intervals."
          runbook_url: docs/guides/troubleshooting.md#the-scrub-is-behind
      - alert: OttlaCompactionFailing
        expr: kafka_log_logcleanermanager_uncleanable_partitions_count > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} partitions on {{ $labels.instance }} cannot be compacted."
          runbook_url: docs/guides/troubleshooting.md#compaction-fails
      # A node stops accepting client connections at 75%, and keeps the rest for its logs.
      - alert: OttlaOpenFilesHigh
        expr: process_open_fds / process_max_fds > 0.65 and on (namespace, job, instance) ottla_build_info
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its open file limit."
          runbook_url: docs/guides/troubleshooting.md#a-node-is-running-out-of-file-descriptors
  - name: ottla-security
    rules:
      - alert: OttlaCertificateExpiring
        expr: max by (namespace, job, instance, subject) (ottla_certificate_renewal_overdue) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The certificate {{ $labels.subject }} of {{ $labels.instance }} is near or past its expiry."
          runbook_url: docs/guides/troubleshooting.md#a-certificate-expires
      - alert: OttlaAuditEventsUnstored
        expr: increase(ottla_audit_events_unstored_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} has written audit events to its log instead of the audit topic."
          runbook_url: docs/guides/troubleshooting.md#audit-events-are-not-stored
  - name: ottla-clients
    rules:
      - alert: OttlaProduceLatencyHigh
        expr: >-
          histogram_quantile(0.99, sum by (namespace, job, instance, le)
          (rate(ottla_request_duration_seconds_bucket{request="Produce",phase="total"}[5m]))) > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The 99th percentile of Produce on {{ $labels.instance }} is {{ $value | humanizeDuration }}."
          runbook_url: docs/guides/troubleshooting.md#produce-requests-are-slow
      # Recorded so that the next rule reads a day of samples only for partitions without a committed offset.
      - record: ottla:consumergroup_lag:uncommitted
        expr: kafka_consumergroup_lag unless kafka_consumergroup_current_offset
      # A lag of one record is ignored: it is usually a transaction marker, which no consumer receives.
      # A consumer that starts at the end may never commit a quiet partition. Such a partition is ignored if the group
      # has committed elsewhere and the lag has not grown: each of its changes was a decrease, caused by retention.
      # kafka-console-consumer never commits in the group that it generates.
      - alert: OttlaConsumerLagHigh
        expr: >-
          max by (namespace, job, consumergroup, topic) (
            ottla_consumergroup_lag_seconds and kafka_consumergroup_lag > 1
            unless (
              ottla:consumergroup_lag:uncommitted
              and changes(ottla:consumergroup_lag:uncommitted[1d]) == resets(ottla:consumergroup_lag:uncommitted[1d])
              and on (namespace, job, consumergroup) kafka_consumergroup_current_offset
            )
            unless ottla:consumergroup_lag:uncommitted{consumergroup=~"console-consumer-.*"}
          ) > 600
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Group {{ $labels.consumergroup }} is {{ $value | humanizeDuration }} behind in {{ $labels.topic }}."
          runbook_url: docs/guides/troubleshooting.md#consumer-lag-is-high
      - alert: OttlaConsumerLagUnknown
        expr: >-
          (
            group by (namespace, job) (last_over_time(ottla_metrics_groups_age_seconds[1d]))
            or group by (namespace, job) (up == 0 and on (namespace, job) ALERTS{alertname="OttlaConsumerLagUnknown"})
          )
          unless on (namespace, job) ottla_metrics_groups_age_seconds
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} no longer reports consumer lag, so OttlaConsumerLagHigh cannot fire."
          runbook_url: docs/guides/troubleshooting.md#consumer-lag-is-not-reported
  - name: ottla-tiered-storage
    rules:
      - alert: OttlaRemoteStoreDown
        expr: ottla_tier_store_up == 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot use the remote store, so uploads and reads of old records wait."
          runbook_url: docs/guides/troubleshooting.md#the-remote-store-is-unavailable
      - alert: OttlaTierAlarm
        expr: ottla_tier_alarms > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} keeps tiered data that it cannot account for."
          runbook_url: docs/guides/troubleshooting.md#tiered-storage-raises-an-alarm
      - alert: OttlaUploadLagHigh
        expr: ottla_tier_upload_lag_seconds > 900
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Uploads from {{ $labels.instance }} are {{ $value | humanizeDuration }} behind."
          runbook_url: docs/guides/troubleshooting.md#uploads-are-behind
      - alert: OttlaRemoteReadsFailing
        expr: >-
          sum by (namespace, job, instance)
          (rate({__name__=~"kafka_server_brokertopicmetrics_remotefetcherrors(persec)?(_total)?",topic=""}[5m])) > 0
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} fails to read remote segments."
          runbook_url: docs/guides/troubleshooting.md#remote-reads-fail
  - name: ottla-disaster-recovery
    rules:
      - alert: OttlaRestorePointOld
        expr: max by (namespace, job, backup) (ottla_backup_point_age_seconds) > 300
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The backup {{ $labels.backup }} has had no restore point for {{ $value | humanizeDuration }}."
          runbook_url: docs/guides/troubleshooting.md#the-restore-point-is-old
      # If Prometheus has never scraped a backup, only the label ottla_target="backup" identifies it.
      - alert: OttlaBackupDown
        expr: >-
          group by (namespace, job, backup) (
            last_over_time(ottla_backup_point_age_seconds[1d])
            or (ALERTS{alertname="OttlaBackupDown"} and on (namespace, job) up == 0)
          )
          unless on (namespace, job, backup) (
            ottla_backup_point_age_seconds
            unless on (namespace, job, instance) (avg_over_time(up[5m]) < 0.5 and resets(up[15m]) > 1)
          )
          or on (namespace, job) group by (namespace, job) (up{ottla_target="backup"} == 0)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus cannot scrape the backup{{ with $labels.backup }} {{ . }}{{ end }} of {{ $labels.job }}."
          runbook_url: docs/guides/troubleshooting.md#a-backup-is-down
      # A scheduled backup has no process to scrape between its runs, so the cluster reports it.
      - alert: OttlaBackupOverdue
        expr: max by (namespace, job, backup) (ottla_cluster_backup_overdue) == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The backup {{ $labels.backup }} has stopped, or has missed a scheduled run."
          runbook_url: docs/guides/troubleshooting.md#a-backup-is-overdue
      # A gap is usually found at a restart, in the first sample of a new instance, which increase() would miss.
      - alert: OttlaBackupGap
        expr: >-
          max by (namespace, job, backup) (ottla_backup_gaps_total)
          > min by (namespace, job, backup) (min_over_time(ottla_backup_gaps_total[1d]))
        labels:
          severity: warning
        annotations:
          summary: "Records were deleted before the backup of {{ $labels.job }} had copied them."
          runbook_url: docs/guides/troubleshooting.md#a-backup-has-a-gap
      - alert: OttlaBackupTopicsFailed
        expr: max by (namespace, job, backup) (ottla_backup_failed_topics) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The restore points of the backup {{ $labels.backup }} go on without {{ $value }} topics."
          runbook_url: docs/guides/troubleshooting.md#a-backup-goes-on-without-a-topic
      - alert: OttlaMirrorPointOld
        expr: >-
          max by (namespace, job, mirror) (ottla_mirror_point_age_seconds) > 300
          unless on (namespace, job, mirror) ottla_mirror_state{state=~"paused|stopped"} == 1
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "The mirror {{ $labels.mirror }} has had no consistent point for {{ $value | humanizeDuration }}."
          runbook_url: docs/guides/troubleshooting.md#a-mirror-is-behind
      - alert: OttlaMirrorLagHigh
        expr: >-
          max by (namespace, job, mirror) (ottla_mirror_lag_records) > 1000000
          unless on (namespace, job, mirror) ottla_mirror_state{state=~"paused|stopped"} == 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The mirror {{ $labels.mirror }} is {{ $value | humanize }} records behind its source."
          runbook_url: docs/guides/troubleshooting.md#a-mirror-is-behind
      - alert: OttlaMirrorTopicsFailed
        expr: >-
          max by (namespace, job, mirror) (ottla_mirror_failed_topics) > 0
          unless on (namespace, job, mirror) ottla_mirror_state{state="stopped"} == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The mirror {{ $labels.mirror }} no longer follows {{ $value }} topics."
          runbook_url: docs/guides/troubleshooting.md#a-mirror-no-longer-follows-a-topic
      - alert: OttlaTableFailing
        expr: max by (namespace, job, topic) (ottla_table_failing) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The Iceberg table {{ $labels.topic }} fails."
          runbook_url: docs/guides/troubleshooting.md#an-iceberg-table-fails
      - alert: OttlaTableGap
        expr: max by (namespace, job, topic) (ottla_table_recent_gap) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Records were deleted before the Iceberg table {{ $labels.topic }} had them."
          runbook_url: docs/guides/troubleshooting.md#an-iceberg-table-has-a-gap
