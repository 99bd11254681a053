# Run with `promtool test rules alerts.test.yaml`. Each case checks that the alert does not fire too
# early, and that it then fires for the faulty node db0 but not for the healthy node db1.
rule_files: [alerts.yaml]
tests:
  - interval: 1m
    input_series:
      - series: up{job="gramme", instance="db0"}
        values: 0x30
      - series: up{job="gramme", instance="db1"}
        values: 1x30
      - series: up{job="other", instance="web0"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeNodeDown, eval_time: 4m, exp_alerts: [] }
      - alertname: GrammeNodeDown
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme, instance: db0 }
            exp_annotations:
              summary: Prometheus cannot scrape db0.
              runbook: docs/reference/alerts.md#grammenodedown

  - interval: 1m
    input_series:
      - series: gramme_ready{job="gramme", instance="db0"}
        values: 0x30
      - series: gramme_ready{job="gramme", instance="db1"}
        values: 0x10 1x20
    alert_rule_test:
      - { alertname: GrammeNodeNotReady, eval_time: 14m, exp_alerts: [] }
      - alertname: GrammeNodeNotReady
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme, instance: db0 }
            exp_annotations:
              summary: db0 is running but is not ready.
              runbook: docs/reference/alerts.md#grammenodenotready

  - interval: 1m
    input_series:
      - series: gramme_peer_connected{job="gramme", instance="db0", peer="n2"}
        values: 0x30
      - series: gramme_peer_connected{job="gramme", instance="db1", peer="n2"}
        values: 1x30
      - series: gramme_peer_connected{job="gramme", instance="db0", peer="n3"}
        values: 1x30
      - series: gramme_peer_connected{job="gramme", instance="db1", peer="n3"}
        values: 1x30
    alert_rule_test:
      - { alertname: GrammePeerUnreachable, eval_time: 4m, exp_alerts: [] }
      - alertname: GrammePeerUnreachable
        eval_time: 5m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme, peer: n2 }
            exp_annotations:
              summary: At least one node is not connected to n2.
              runbook: docs/reference/alerts.md#grammepeerunreachable

  - interval: 1m
    input_series:
      - series: gramme_problems{job="gramme", instance="db0", code="quorum-lost"}
        values: 77x30
      - series: gramme_problems{job="gramme", instance="db1", code="quorum-lost"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeQuorumLost, eval_time: 1m, exp_alerts: [] }
      - alertname: GrammeQuorumLost
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical, job: gramme, instance: db0, code: quorum-lost }
            exp_annotations:
              summary: db0 cannot reach a quorum for some partitions.
              runbook: docs/reference/alerts.md#grammequorumlost

  - interval: 1m
    input_series:
      - series: gramme_refill_blocking_members{job="gramme", instance="db0"}
        values: 1x30
      - series: gramme_refill_blocking_members{job="gramme", instance="db1"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeRefillBlocked, eval_time: 9m, exp_alerts: [] }
      - alertname: GrammeRefillBlocked
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: gramme, instance: db0 }
            exp_annotations:
              summary: The refill of db0 is blocked by another replica.
              runbook: docs/reference/alerts.md#grammerefillblocked

  - interval: 1m
    input_series:
      - series: gramme_requests_total{job="gramme", instance="db0", outcome="QUORUM_NOT_MET"}
        values: 0+5x30
      - series: gramme_requests_total{job="gramme", instance="db1", outcome="QUORUM_NOT_MET"}
        values: 0+1x30
      - series: gramme_requests_total{job="gramme", instance="db0", outcome="stored"}
        values: 0+95x30
      - series: gramme_requests_total{job="gramme", instance="db1", outcome="stored"}
        values: 0+999x30
    alert_rule_test:
      - { alertname: GrammeRequestsFailing, eval_time: 5m, exp_alerts: [] }
      - alertname: GrammeRequestsFailing
        eval_time: 6m
        exp_alerts:
          - exp_labels: { severity: critical, job: gramme, instance: db0 }
            exp_annotations:
              summary: More than 1% of the requests on db0 fail.
              runbook: docs/reference/alerts.md#grammerequestsfailing

  - interval: 1m
    input_series:
      - series: gramme_requests_total{job="gramme", instance="db0", outcome="OVERLOADED"}
        values: 0+5x30
      - series: gramme_requests_total{job="gramme", instance="db1", outcome="OVERLOADED"}
        values: 0+1x30
      - series: gramme_requests_total{job="gramme", instance="db0", outcome="stored"}
        values: 0+95x30
      - series: gramme_requests_total{job="gramme", instance="db1", outcome="stored"}
        values: 0+999x30
    alert_rule_test:
      - { alertname: GrammeOverloaded, eval_time: 10m, exp_alerts: [] }
      - alertname: GrammeOverloaded
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme, instance: db0 }
            exp_annotations:
              summary: db0 rejects more than 1% of its requests as overload.
              runbook: docs/reference/alerts.md#grammeoverloaded

  - interval: 1m
    input_series:
      - series: gramme_request_duration_seconds_bucket{job="gramme", instance="db0", le="0.256"}
        values: 0+90x30
      - series: gramme_request_duration_seconds_bucket{job="gramme", instance="db1", le="0.256"}
        values: 0+100x30
      - series: gramme_request_duration_seconds_bucket{job="gramme", instance="db0", le="1.024"}
        values: 0+100x30
      - series: gramme_request_duration_seconds_bucket{job="gramme", instance="db1", le="1.024"}
        values: 0+100x30
      - series: gramme_request_duration_seconds_bucket{job="gramme", instance="db0", le="+Inf"}
        values: 0+100x30
      - series: gramme_request_duration_seconds_bucket{job="gramme", instance="db1", le="+Inf"}
        values: 0+100x30
    alert_rule_test:
      - { alertname: GrammeHighLatency, eval_time: 10m, exp_alerts: [] }
      - alertname: GrammeHighLatency
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme, instance: db0 }
            exp_annotations:
              summary: The p99 latency of db0 is above 500 ms.
              runbook: docs/reference/alerts.md#grammehighlatency

  - interval: 1m
    input_series:
      - series: gramme_write_stall_ratio{job="gramme", instance="db0", kind="storage"}
        values: 0.25x30
      - series: gramme_write_stall_ratio{job="gramme", instance="db1", kind="storage"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeWriteStall, eval_time: 9m, exp_alerts: [] }
      - alertname: GrammeWriteStall
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme, instance: db0, kind: storage }
            exp_annotations:
              summary: db0 slows down writes because of its storage backlog.
              runbook: docs/reference/alerts.md#grammewritestall

  - interval: 1m
    input_series:
      - series: gramme_problems{job="gramme", instance="db0", code="group-large"}
        values: 1x30
      - series: gramme_problems{job="gramme-other", instance="db1", code="sharding-unfinished"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeGroupNeedsSharding, eval_time: 14m, exp_alerts: [] }
      - alertname: GrammeGroupNeedsSharding
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme }
            exp_annotations:
              summary: A group is filling its nodes, or its sharding is unfinished.
              runbook: docs/reference/alerts.md#grammegroupneedssharding

  - interval: 1m
    input_series:
      - series: gramme_problems{job="gramme", instance="db0", code="memory-low"}
        values: 1x30
      - series: gramme_problems{job="gramme-other", instance="db1", code="memory-low"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeMemoryNearLimit, eval_time: 14m, exp_alerts: [] }
      - alertname: GrammeMemoryNearLimit
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme }
            exp_annotations:
              summary: A node is running out of memory for its keys.
              runbook: docs/reference/alerts.md#grammememorynearlimit

  - interval: 1m
    input_series:
      - series: gramme_problems{job="gramme", instance="db0", code="start-slow"}
        values: 1x30
      - series: gramme_problems{job="gramme-other", instance="db1", code="start-slow"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeStartSlow, eval_time: 14m, exp_alerts: [] }
      - alertname: GrammeStartSlow
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme }
            exp_annotations:
              summary: A node has so many keys that it would start slowly after a crash.
              runbook: docs/reference/alerts.md#grammestartslow

  - interval: 1m
    input_series:
      - series: gramme_disk_free_bytes{job="gramme", instance="db0"}
        values: 10x30
      - series: gramme_disk_free_bytes{job="gramme", instance="db1"}
        values: 20x30
      - series: gramme_disk_size_bytes{job="gramme", instance="db0"}
        values: 100x30
      - series: gramme_disk_size_bytes{job="gramme", instance="db1"}
        values: 100x30
    alert_rule_test:
      - { alertname: GrammeDiskSpaceLow, eval_time: 14m, exp_alerts: [] }
      - alertname: GrammeDiskSpaceLow
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme, instance: db0 }
            exp_annotations:
              summary: Less than 15% of the disk of db0 is free.
              runbook: docs/reference/alerts.md#grammediskspacelow

  - interval: 1m
    input_series:
      - series: gramme_disk_degraded{job="gramme", instance="db0"}
        values: 1x30
      - series: gramme_disk_degraded{job="gramme", instance="db1"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeDiskSlow, eval_time: 9m, exp_alerts: [] }
      - alertname: GrammeDiskSlow
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme, instance: db0 }
            exp_annotations:
              summary: The disk of db0 is slow.
              runbook: docs/reference/alerts.md#grammediskslow

  - interval: 1m
    input_series:
      - series: gramme_problems{job="gramme", instance="db0", code="node-slow"}
        values: 1x30
      - series: gramme_problems{job="gramme-other", instance="db1", code="node-slow"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeNodeSlow, eval_time: 9m, exp_alerts: [] }
      - alertname: GrammeNodeSlow
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme }
            exp_annotations:
              summary: A node responds much more slowly than the others.
              runbook: docs/reference/alerts.md#grammenodeslow

  - interval: 1m
    input_series:
      - series: gramme_problems{job="gramme", instance="db0", code="clock-wrong"}
        values: 1x30
      - series: gramme_problems{job="gramme-other", instance="db1", code="clock-wrong"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeClockWrong, eval_time: 0m, exp_alerts: [] }
      - alertname: GrammeClockWrong
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme }
            exp_annotations:
              summary: The clock of a node differs from those of the others.
              runbook: docs/reference/alerts.md#grammeclockwrong

  - interval: 1m
    input_series:
      - series: gramme_certificate_expiry_timestamp_seconds{job="gramme", instance="db0"}
        values: 1210170x30
      - series: gramme_certificate_expiry_timestamp_seconds{job="gramme", instance="db1"}
        values: 1296000x30
    alert_rule_test:
      - { alertname: GrammeCertificateExpiresSoon, eval_time: 9m, exp_alerts: [] }
      - alertname: GrammeCertificateExpiresSoon
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme, instance: db0 }
            exp_annotations:
              summary: The certificate of db0 expires within 14 days.
              runbook: docs/reference/alerts.md#grammecertificateexpiressoon

  - interval: 1m
    input_series:
      - series: gramme_certificate_expiry_timestamp_seconds{job="gramme", instance="db0"}
        values: 259770x30
      - series: gramme_certificate_expiry_timestamp_seconds{job="gramme", instance="db1"}
        values: 345600x30
    alert_rule_test:
      - { alertname: GrammeCertificateExpiryImminent, eval_time: 9m, exp_alerts: [] }
      - alertname: GrammeCertificateExpiryImminent
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: critical, job: gramme, instance: db0 }
            exp_annotations:
              summary: The certificate of db0 expires within 3 days or has expired.
              runbook: docs/reference/alerts.md#grammecertificateexpiryimminent

  - interval: 1m
    input_series:
      - series: gramme_rows_damaged_total{job="gramme", instance="db0"}
        values: 0x9 1x20
      - series: gramme_rows_damaged_total{job="gramme", instance="db1"}
        values: 7x30
    alert_rule_test:
      - { alertname: GrammeDamagedRowsRead, eval_time: 9m, exp_alerts: [] }
      - alertname: GrammeDamagedRowsRead
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme, instance: db0 }
            exp_annotations:
              summary: db0 has read a damaged row.
              runbook: docs/reference/alerts.md#grammedamagedrowsread

  - interval: 1m
    input_series:
      - series: gramme_scrub_damaged_rows{job="gramme", instance="db0"}
        values: 0x9 2x20
      - series: gramme_scrub_damaged_rows{job="gramme", instance="db1"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeScrubFoundDamage, eval_time: 9m, exp_alerts: [] }
      - alertname: GrammeScrubFoundDamage
        eval_time: 10m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme, instance: db0 }
            exp_annotations:
              summary: The last scrub of db0 found damaged rows.
              runbook: docs/reference/alerts.md#grammescrubfounddamage

  - interval: 1m
    input_series:
      - series: gramme_hints_pending{job="gramme", instance="db0", target="n2"}
        values: 9x90
      - series: gramme_hints_pending{job="gramme", instance="db1", target="n2"}
        values: 9x50 0x40
    alert_rule_test:
      - { alertname: GrammeHintsNotDelivered, eval_time: 59m, exp_alerts: [] }
      - alertname: GrammeHintsNotDelivered
        eval_time: 60m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme, instance: db0, target: n2 }
            exp_annotations:
              summary: db0 has undelivered hints for n2.
              runbook: docs/reference/alerts.md#grammehintsnotdelivered

  - interval: 1m
    input_series:
      - series: gramme_region_lag_seconds{job="gramme", instance="db0", region="us"}
        values: 0+60x10
      - series: gramme_region_lag_seconds{job="gramme", instance="db1", region="us"}
        values: 0 0 70 0x7
    alert_rule_test:
      - { alertname: GrammeRegionLagging, eval_time: 2m, exp_alerts: [] }
      - alertname: GrammeRegionLagging
        eval_time: 3m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme, instance: db0, region: us }
            exp_annotations:
              summary: Region us lacks the writes of db0.
              runbook: docs/reference/alerts.md#grammeregionlagging

  - interval: 1m
    input_series:
      - series: gramme_backup_age_seconds{job="gramme", instance="db0"}
        values: 0+60x30
      - series: gramme_backup_age_seconds{job="gramme", instance="db1"}
        values: 2x14 60+60x15
      - series: gramme_consumer_lag_seconds{job="gramme", instance="db0", bucket="a", consumer="b"}
        values: 0+60x30
      - series: gramme_consumer_lag_seconds{job="gramme", instance="db1", bucket="a", consumer="b"}
        values: 2x14 60+60x15
    alert_rule_test:
      - { alertname: GrammeBackupTooOld, eval_time: 20m, exp_alerts: [] }
      - alertname: GrammeBackupTooOld
        eval_time: 26m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme }
            exp_annotations:
              summary: The continuous backup lacks the writes of more than 5 minutes.
              runbook: docs/reference/alerts.md#grammebackuptooold
      - { alertname: GrammeConsumerLagging, eval_time: 20m, exp_alerts: [] }
      - alertname: GrammeConsumerLagging
        eval_time: 26m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme, bucket: a, consumer: b }
            exp_annotations:
              summary: Consumer b is behind the changes of a.
              runbook: docs/reference/alerts.md#grammeconsumerlagging

  - interval: 1m
    input_series:
      - series: gramme_queue_oldest_due_age_seconds{job="gramme", instance="db0", queue="mails"}
        values: 0+60x30
      - series: gramme_queue_oldest_due_age_seconds{job="gramme", instance="db1", queue="mails"}
        values: 0+60x30
      # A job that is enqueued with an old time is late only until a worker takes it.
      - series: gramme_queue_oldest_due_age_seconds{job="gramme", instance="db0", queue="hooks"}
        values: 0x9 86400x2 0x18
    alert_rule_test:
      - { alertname: GrammeQueueBehind, eval_time: 10m, exp_alerts: [] }
      - alertname: GrammeQueueBehind
        eval_time: 11m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme, queue: mails }
            exp_annotations:
              summary: A due job of queue mails has waited for more than 5 minutes.
              runbook: docs/reference/alerts.md#grammequeuebehind

  - interval: 1m
    input_series:
      - series: gramme_anti_entropy_pairs{job="gramme", instance="db0", state="unverified"}
        values: 4x400
      - series: gramme_anti_entropy_pairs{job="gramme", instance="db1", state="unverified"}
        values: 4x60 0x340
      - series: gramme_anti_entropy_pairs{job="gramme", instance="db0", state="verified"}
        values: 28x400
      - series: gramme_anti_entropy_pairs{job="gramme", instance="db1", state="verified"}
        values: 32x400
    alert_rule_test:
      - { alertname: GrammeReplicasUnverified, eval_time: 359m, exp_alerts: [] }
      - alertname: GrammeReplicasUnverified
        eval_time: 360m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme, instance: db0, state: unverified }
            exp_annotations:
              summary: Anti-entropy has not verified all partitions of db0.
              runbook: docs/reference/alerts.md#grammereplicasunverified

  - interval: 1m
    input_series:
      - series: gramme_anti_entropy_oldest_sync_age_seconds{job="gramme", instance="db0"}
        values: 90000+60x30
      - series: gramme_anti_entropy_oldest_sync_age_seconds{job="gramme", instance="db1"}
        values: 4800+60x30
    alert_rule_test:
      - { alertname: GrammeAntiEntropyBehind, eval_time: 14m, exp_alerts: [] }
      - alertname: GrammeAntiEntropyBehind
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme, instance: db0 }
            exp_annotations:
              summary: A partition of db0 was last verified more than a day ago.
              runbook: docs/reference/alerts.md#grammeantientropybehind

  - interval: 1m
    input_series:
      - series: gramme_tombstone_gc_lag_seconds{job="gramme", instance="db0"}
        values: 3700+60x30
      - series: gramme_tombstone_gc_lag_seconds{job="gramme", instance="db1"}
        values: 20x30
    alert_rule_test:
      - { alertname: GrammeTombstoneGcBehind, eval_time: 14m, exp_alerts: [] }
      - alertname: GrammeTombstoneGcBehind
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme, instance: db0 }
            exp_annotations:
              summary: Tombstone GC on db0 is more than an hour behind.
              runbook: docs/reference/alerts.md#grammetombstonegcbehind

  - interval: 1m
    input_series:
      - series: gramme_layout_changing{job="gramme", instance="db0"}
        values: 1x400
      - series: gramme_layout_changing{job="gramme", instance="db1"}
        values: 1x400
      - series: gramme_layout_changing{job="gramme-b", instance="db9"}
        values: 1x300 0x100
    alert_rule_test:
      - { alertname: GrammeLayoutChangeUnfinished, eval_time: 359m, exp_alerts: [] }
      - alertname: GrammeLayoutChangeUnfinished
        eval_time: 360m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme }
            exp_annotations:
              summary: A layout change has been in progress for 6 hours.
              runbook: docs/reference/alerts.md#grammelayoutchangeunfinished

  - interval: 1m
    input_series:
      - series: gramme_problems{job="gramme", instance="db0", code="writes-blocked"}
        values: 1x30
      - series: gramme_problems{job="gramme-other", instance="db1", code="writes-blocked"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeWritesBlocked, eval_time: 0m, exp_alerts: [] }
      - alertname: GrammeWritesBlocked
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, job: gramme }
            exp_annotations:
              summary: Writes fail, because too few replicas have space.
              runbook: docs/reference/alerts.md#grammewritesblocked

  - interval: 1m
    input_series:
      - series: gramme_problems{job="gramme", instance="db0", code="writes-stalled"}
        values: 1x30
      - series: gramme_problems{job="gramme-other", instance="db1", code="writes-stalled"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeWritesStalled, eval_time: 0m, exp_alerts: [] }
      - alertname: GrammeWritesStalled
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, job: gramme }
            exp_annotations:
              summary: Writes time out, because too many disks are stalled.
              runbook: docs/reference/alerts.md#grammewritesstalled

  - interval: 1m
    input_series:
      - series: gramme_problems{job="gramme", instance="db0", code="requests-failing"}
        values: 1x30
      - series: gramme_problems{job="gramme-other", instance="db1", code="requests-failing"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeMostRequestsFailing, eval_time: 0m, exp_alerts: [] }
      - alertname: GrammeMostRequestsFailing
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, job: gramme }
            exp_annotations:
              summary: Most reads or most writes fail or hang.
              runbook: docs/reference/alerts.md#grammemostrequestsfailing

  - interval: 1m
    input_series:
      - series: gramme_problems{job="gramme", instance="db0", code="disk-stalled"}
        values: 1x30
      - series: gramme_problems{job="gramme-other", instance="db1", code="disk-stalled"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeDiskStalled, eval_time: 1m, exp_alerts: [] }
      - alertname: GrammeDiskStalled
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme }
            exp_annotations:
              summary: The disk of a node is stalled.
              runbook: docs/reference/alerts.md#grammediskstalled

  - interval: 1m
    input_series:
      - series: gramme_problems{job="gramme", instance="db0", code="votes-lost"}
        values: 1x30
      - series: gramme_problems{job="gramme-other", instance="db1", code="votes-lost"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeVotesLost, eval_time: 1m, exp_alerts: [] }
      - alertname: GrammeVotesLost
        eval_time: 2m
        exp_alerts:
          - exp_labels: { severity: critical, job: gramme }
            exp_annotations:
              summary: Linearizable requests fail, because too few replicas can vote.
              runbook: docs/reference/alerts.md#grammevoteslost

  - interval: 1m
    input_series:
      - series: gramme_problems{job="gramme", instance="db0", code="logs-lost"}
        values: 1x30
      - series: gramme_problems{job="gramme-other", instance="db1", code="logs-lost"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeLogsLost, eval_time: 0m, exp_alerts: [] }
      - alertname: GrammeLogsLost
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, job: gramme }
            exp_annotations:
              summary: Linearizable keys wait for an operator.
              runbook: docs/reference/alerts.md#grammelogslost

  - interval: 1m
    input_series:
      - series: gramme_problems{job="gramme", instance="db0", code="logs-recovering"}
        values: 1x30
      - series: gramme_problems{job="gramme-other", instance="db1", code="logs-recovering"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeLogsRecovering, eval_time: 14m, exp_alerts: [] }
      - alertname: GrammeLogsRecovering
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme }
            exp_annotations:
              summary: A node cannot vote on the logs of linearizable buckets.
              runbook: docs/reference/alerts.md#grammelogsrecovering

  - interval: 1m
    input_series:
      - series: gramme_problems{job="gramme", instance="db0", code="join-missing"}
        values: 1x30
      - series: gramme_problems{job="gramme-other", instance="db1", code="join-missing"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeJoinMissing, eval_time: 14m, exp_alerts: [] }
      - alertname: GrammeJoinMissing
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme }
            exp_annotations:
              summary: A node would start a second cluster if it lost its data.
              runbook: docs/reference/alerts.md#grammejoinmissing

  - interval: 1m
    input_series:
      - series: gramme_problems{job="gramme", instance="db0", code="memory-full"}
        values: 1x30
      - series: gramme_problems{job="gramme-other", instance="db1", code="memory-full"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeOutOfMemory, eval_time: 0m, exp_alerts: [] }
      - alertname: GrammeOutOfMemory
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, job: gramme }
            exp_annotations:
              summary: A node is out of memory, and stores no new keys.
              runbook: docs/reference/alerts.md#grammeoutofmemory

  - interval: 1m
    input_series:
      - series: gramme_problems{job="gramme", instance="db0", code="disk-full"}
        values: 1x30
      - series: gramme_problems{job="gramme-other", instance="db1", code="disk-full"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeDiskFull, eval_time: 0m, exp_alerts: [] }
      - alertname: GrammeDiskFull
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, job: gramme }
            exp_annotations:
              summary: A node has a full disk, and stores no more data.
              runbook: docs/reference/alerts.md#grammediskfull

  - interval: 1m
    input_series:
      - series: gramme_problems{job="gramme", instance="db0", code="keys-held"}
        values: 1x30
      - series: gramme_problems{job="gramme-other", instance="db1", code="keys-held"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeKeysHeld, eval_time: 0m, exp_alerts: [] }
      - alertname: GrammeKeysHeld
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, job: gramme }
            exp_annotations:
              summary: Transactions across partitions cannot finish, and hold some keys.
              runbook: docs/reference/alerts.md#grammekeysheld

  - interval: 1m
    input_series:
      - series: gramme_problems{job="gramme", instance="db0", code="keys-damaged"}
        values: 1x30
      - series: gramme_problems{job="gramme-other", instance="db1", code="keys-damaged"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeKeysDamaged, eval_time: 0m, exp_alerts: [] }
      - alertname: GrammeKeysDamaged
        eval_time: 1m
        exp_alerts:
          - exp_labels: { severity: critical, job: gramme }
            exp_annotations:
              summary: Some keys are unreadable, because their copies are damaged.
              runbook: docs/reference/alerts.md#grammekeysdamaged

  - interval: 1m
    input_series:
      - series: gramme_problems{job="gramme", instance="db0", code="rows-damaged"}
        values: 1x30
      - series: gramme_problems{job="gramme-other", instance="db1", code="rows-damaged"}
        values: 0x30
    alert_rule_test:
      - { alertname: GrammeRowsDamaged, eval_time: 14m, exp_alerts: [] }
      - alertname: GrammeRowsDamaged
        eval_time: 15m
        exp_alerts:
          - exp_labels: { severity: warning, job: gramme }
            exp_annotations:
              summary: A node has damaged rows that are not repaired.
              runbook: docs/reference/alerts.md#grammerowsdamaged
