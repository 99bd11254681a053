# Prometheus alert rules for Gramme. docs/reference/alerts.md has a runbook entry for each.
#
# The rules assume one scrape job per cluster and namespace, with "gramme" in its name. Every
# expression has the form `QUERY OPERATOR NUMBER`, so that a test can run the query by itself.
groups:
  - name: gramme-availability
    rules:
      - alert: GrammeNodeDown
        expr: up{job=~".*gramme.*"} == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}."
          runbook: docs/reference/alerts.md#grammenodedown

      - alert: GrammeNodeNotReady
        expr: gramme_ready == 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} is running but is not ready."
          runbook: docs/reference/alerts.md#grammenodenotready

      - alert: GrammePeerUnreachable
        expr: min by (namespace, job, peer) (gramme_peer_connected) == 0
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "At least one node is not connected to {{ $labels.peer }}."
          runbook: docs/reference/alerts.md#grammepeerunreachable

      - alert: GrammeQuorumLost
        expr: gramme_problems{code="quorum-lost"} > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.instance }} cannot reach a quorum for some partitions."
          runbook: docs/reference/alerts.md#grammequorumlost

      - alert: GrammeWritesBlocked
        expr: max by (namespace, job) (gramme_problems{code="writes-blocked"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Writes fail, because too few replicas have space."
          runbook: docs/reference/alerts.md#grammewritesblocked

      - alert: GrammeWritesStalled
        expr: max by (namespace, job) (gramme_problems{code="writes-stalled"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Writes time out, because too many disks are stalled."
          runbook: docs/reference/alerts.md#grammewritesstalled

      - alert: GrammeVotesLost
        expr: max by (namespace, job) (gramme_problems{code="votes-lost"}) > 0
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "Linearizable requests fail, because too few replicas can vote."
          runbook: docs/reference/alerts.md#grammevoteslost

      - alert: GrammeLogsLost
        expr: max by (namespace, job) (gramme_problems{code="logs-lost"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Linearizable keys wait for an operator."
          runbook: docs/reference/alerts.md#grammelogslost

      - alert: GrammeLogsRecovering
        expr: max by (namespace, job) (gramme_problems{code="logs-recovering"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A node cannot vote on the logs of linearizable buckets."
          runbook: docs/reference/alerts.md#grammelogsrecovering

      - alert: GrammeJoinMissing
        expr: max by (namespace, job) (gramme_problems{code="join-missing"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A node would start a second cluster if it lost its data."
          runbook: docs/reference/alerts.md#grammejoinmissing

      - alert: GrammeRefillBlocked
        expr: gramme_refill_blocking_members > 0
        for: 10m
        labels: { severity: critical }
        annotations:
          summary: "The refill of {{ $labels.instance }} is blocked by another replica."
          runbook: docs/reference/alerts.md#grammerefillblocked

  - name: gramme-requests
    rules:
      - alert: GrammeRequestsFailing
        expr: |-
          sum by (namespace, job, instance) (rate(gramme_requests_total{outcome=~"QUORUM_NOT_MET|OUTCOME_UNKNOWN|DAMAGED"}[5m]))
            / sum by (namespace, job, instance) (rate(gramme_requests_total[5m]))
            > 0.01
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "More than 1% of the requests on {{ $labels.instance }} fail."
          runbook: docs/reference/alerts.md#grammerequestsfailing

      - alert: GrammeKeysHeld
        expr: max by (namespace, job) (gramme_problems{code="keys-held"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Transactions across partitions cannot finish, and hold some keys."
          runbook: docs/reference/alerts.md#grammekeysheld

      - alert: GrammeMostRequestsFailing
        expr: max by (namespace, job) (gramme_problems{code="requests-failing"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Most reads or most writes fail or hang."
          runbook: docs/reference/alerts.md#grammemostrequestsfailing

      - alert: GrammeOverloaded
        expr: |-
          sum by (namespace, job, instance) (rate(gramme_requests_total{outcome="OVERLOADED"}[5m]))
            / sum by (namespace, job, instance) (rate(gramme_requests_total[5m]))
            > 0.01
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} rejects more than 1% of its requests as overload."
          runbook: docs/reference/alerts.md#grammeoverloaded

      - alert: GrammeHighLatency
        expr: |-
          histogram_quantile(
            0.99,
            sum by (namespace, job, instance, le) (rate(gramme_request_duration_seconds_bucket[5m]))
          ) > 0.5
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The p99 latency of {{ $labels.instance }} is above 500 ms."
          runbook: docs/reference/alerts.md#grammehighlatency

      - alert: GrammeWriteStall
        expr: gramme_write_stall_ratio > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} slows down writes because of its {{ $labels.kind }} backlog."
          runbook: docs/reference/alerts.md#grammewritestall

  - name: gramme-resources
    rules:
      - alert: GrammeGroupNeedsSharding
        expr: max by (namespace, job) (gramme_problems{code=~"group-large|sharding-unfinished"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A group is filling its nodes, or its sharding is unfinished."
          runbook: docs/reference/alerts.md#grammegroupneedssharding

      - alert: GrammeMemoryNearLimit
        expr: max by (namespace, job) (gramme_problems{code="memory-low"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A node is running out of memory for its keys."
          runbook: docs/reference/alerts.md#grammememorynearlimit

      - alert: GrammeOutOfMemory
        expr: max by (namespace, job) (gramme_problems{code="memory-full"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A node is out of memory, and stores no new keys."
          runbook: docs/reference/alerts.md#grammeoutofmemory

      - alert: GrammeStartSlow
        expr: max by (namespace, job) (gramme_problems{code="start-slow"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A node has so many keys that it would start slowly after a crash."
          runbook: docs/reference/alerts.md#grammestartslow

      - alert: GrammeDiskSpaceLow
        expr: gramme_disk_free_bytes / gramme_disk_size_bytes < 0.15
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Less than 15% of the disk of {{ $labels.instance }} is free."
          runbook: docs/reference/alerts.md#grammediskspacelow

      - alert: GrammeDiskFull
        expr: max by (namespace, job) (gramme_problems{code="disk-full"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "A node has a full disk, and stores no more data."
          runbook: docs/reference/alerts.md#grammediskfull

      - alert: GrammeNodeSlow
        expr: max by (namespace, job) (gramme_problems{code="node-slow"}) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "A node responds much more slowly than the others."
          runbook: docs/reference/alerts.md#grammenodeslow

      - alert: GrammeDiskStalled
        expr: max by (namespace, job) (gramme_problems{code="disk-stalled"}) > 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The disk of a node is stalled."
          runbook: docs/reference/alerts.md#grammediskstalled

      - alert: GrammeDiskSlow
        expr: gramme_disk_degraded == 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow."
          runbook: docs/reference/alerts.md#grammediskslow

      - alert: GrammeClockWrong
        expr: max by (namespace, job) (gramme_problems{code="clock-wrong"}) > 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The clock of a node differs from those of the others."
          runbook: docs/reference/alerts.md#grammeclockwrong

      - alert: GrammeCertificateExpiresSoon
        expr: (gramme_certificate_expiry_timestamp_seconds - time()) / 86400 < 14
        labels: { severity: warning }
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within 14 days."
          runbook: docs/reference/alerts.md#grammecertificateexpiressoon

      - alert: GrammeCertificateExpiryImminent
        expr: (gramme_certificate_expiry_timestamp_seconds - time()) / 86400 < 3
        labels: { severity: critical }
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires within 3 days or has expired."
          runbook: docs/reference/alerts.md#grammecertificateexpiryimminent

  - name: gramme-data
    rules:
      - alert: GrammeKeysDamaged
        expr: max by (namespace, job) (gramme_problems{code="keys-damaged"}) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Some keys are unreadable, because their copies are damaged."
          runbook: docs/reference/alerts.md#grammekeysdamaged

      - alert: GrammeRowsDamaged
        expr: max by (namespace, job) (gramme_problems{code="rows-damaged"}) > 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A node has damaged rows that are not repaired."
          runbook: docs/reference/alerts.md#grammerowsdamaged

      - alert: GrammeDamagedRowsRead
        expr: increase(gramme_rows_damaged_total[1h]) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has read a damaged row."
          runbook: docs/reference/alerts.md#grammedamagedrowsread

      - alert: GrammeScrubFoundDamage
        expr: gramme_scrub_damaged_rows > 0
        labels: { severity: warning }
        annotations:
          summary: "The last scrub of {{ $labels.instance }} found damaged rows."
          runbook: docs/reference/alerts.md#grammescrubfounddamage

      - alert: GrammeHintsNotDelivered
        expr: gramme_hints_pending > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.instance }} has undelivered hints for {{ $labels.target }}."
          runbook: docs/reference/alerts.md#grammehintsnotdelivered

      - alert: GrammeRegionLagging
        expr: gramme_region_lag_seconds > 60
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Region {{ $labels.region }} lacks the writes of {{ $labels.instance }}."
          runbook: docs/reference/alerts.md#grammeregionlagging

      - alert: GrammeBackupTooOld
        expr: min by (namespace, job) (gramme_backup_age_seconds) > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The continuous backup lacks the writes of more than 5 minutes."
          runbook: docs/reference/alerts.md#grammebackuptooold

      - alert: GrammeConsumerLagging
        expr: min by (namespace, job, bucket, consumer) (gramme_consumer_lag_seconds) > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Consumer {{ $labels.consumer }} is behind the changes of {{ $labels.bucket }}."
          runbook: docs/reference/alerts.md#grammeconsumerlagging

      - alert: GrammeQueueBehind
        expr: max by (namespace, job, queue) (gramme_queue_oldest_due_age_seconds) > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A due job of queue {{ $labels.queue }} has waited for more than 5 minutes."
          runbook: docs/reference/alerts.md#grammequeuebehind

      - alert: GrammeReplicasUnverified
        expr: gramme_anti_entropy_pairs{state="unverified"} > 0
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "Anti-entropy has not verified all partitions of {{ $labels.instance }}."
          runbook: docs/reference/alerts.md#grammereplicasunverified

      - alert: GrammeAntiEntropyBehind
        expr: gramme_anti_entropy_oldest_sync_age_seconds > 86400
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "A partition of {{ $labels.instance }} was last verified more than a day ago."
          runbook: docs/reference/alerts.md#grammeantientropybehind

      - alert: GrammeTombstoneGcBehind
        expr: gramme_tombstone_gc_lag_seconds > 3600
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "Tombstone GC on {{ $labels.instance }} is more than an hour behind."
          runbook: docs/reference/alerts.md#grammetombstonegcbehind

      - alert: GrammeLayoutChangeUnfinished
        expr: max by (namespace, job) (gramme_layout_changing) == 1
        for: 6h
        labels: { severity: warning }
        annotations:
          summary: "A layout change has been in progress for 6 hours."
          runbook: docs/reference/alerts.md#grammelayoutchangeunfinished
