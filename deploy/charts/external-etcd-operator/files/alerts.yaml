# Alert rules for Prometheus. The chart wraps this file in a PrometheusRule.
# Without the Prometheus Operator, list it under rule_files, and use the jobs in scrape-configs.yaml.
#
# The operator's series have a gap when its leader changes. last_over_time prevents warnings from resolving in that gap.
groups:
- name: external-etcd-operator
  rules:
  # The second operand works without the operator: no member has a leader or no member responds, although the cluster
  # had a leader before. It does not apply if the operator gives another reason, such as a restore.
  - alert: EtcdQuorumLost
    expr: |
      group by (etcd_namespace, etcd_cluster) (
        external_etcd_operator_cluster_condition{condition="Available", reason=~"QuorumLost|DataLost"}
      )
      or
      (
        (
          max by (etcd_namespace, etcd_cluster) (etcd_server_has_leader{job="eeo-member"}) == 0
          or
          (
            group by (etcd_namespace, etcd_cluster) (up{job=~"eeo-member|eeo-proxy"})
            unless on (etcd_namespace, etcd_cluster) up{job="eeo-member"} == 1
            unless on (etcd_namespace, etcd_cluster)
              external_etcd_operator_cluster_condition{condition="Available", status="True"}
          )
        )
        and on (etcd_namespace, etcd_cluster) max_over_time(etcd_server_has_leader{job="eeo-member"}[1d]) == 1
        unless on (etcd_namespace, etcd_cluster)
          external_etcd_operator_cluster_condition{condition="Available", status="False"}
      )
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: An etcd cluster has no quorum.
      description: >-
        EtcdCluster {{ $labels.etcd_namespace }}/{{ $labels.etcd_cluster }} cannot accept writes.
        Run: kubectl etcd status {{ $labels.etcd_cluster }} -n {{ $labels.etcd_namespace }}

  - alert: EtcdUnavailable
    expr: |
      group by (etcd_namespace, etcd_cluster, reason) (
        external_etcd_operator_cluster_condition{condition="Available", reason=~"NoSpaceAlarm|CorruptionAlarm|ClientAccessMissing"}
        or
        external_etcd_operator_cluster_condition{condition="Degraded", status="True"}
        and on (etcd_namespace, etcd_cluster)
          external_etcd_operator_cluster_condition{condition="Available", reason="Restoring"}
      )
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: Clients cannot write to an etcd cluster.
      description: >-
        EtcdCluster {{ $labels.etcd_namespace }}/{{ $labels.etcd_cluster }} is unavailable ({{ $labels.reason }}).
        Run: kubectl etcd status {{ $labels.etcd_cluster }} -n {{ $labels.etcd_namespace }}

  - alert: EtcdDeletionPending
    expr: |
      last_over_time((
        group by (etcd_namespace, etcd_cluster) (
          external_etcd_operator_cluster_condition{condition="DeletionBlocked", status="True"}
        )
      )[2m:30s])
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: An etcd cluster was deleted while an API server uses it.
      description: >-
        EtcdCluster {{ $labels.etcd_namespace }}/{{ $labels.etcd_cluster }} stops when its last binding is removed.
        Run: kubectl etcd status {{ $labels.etcd_cluster }} -n {{ $labels.etcd_namespace }}

  # A migration fences its target only briefly. A source stays fenced until it is deleted or hibernated.
  - alert: EtcdFenced
    expr: |
      last_over_time((
        group by (etcd_namespace, etcd_cluster) (
          external_etcd_operator_cluster_condition{condition="Available", reason="Fenced"}
        )
      )[2m:30s])
    for: 15m
    labels:
      severity: warning
    annotations:
      summary: An etcd cluster is still fenced by a migration.
      description: >-
        EtcdCluster {{ $labels.etcd_namespace }}/{{ $labels.etcd_cluster }} rejects writes.
        Run: kubectl get etcdmigrations -A

  # A planned restart does not set Degraded. An available cluster with one member has no unhealthy voter.
  - alert: EtcdQuorumAtRisk
    expr: |
      last_over_time((
        group by (etcd_namespace, etcd_cluster) (
          external_etcd_operator_cluster_tolerated_failures == 0
          and external_etcd_operator_cluster_healthy_voters < external_etcd_operator_cluster_voters
        )
        and on (etcd_namespace, etcd_cluster)
          external_etcd_operator_cluster_condition{condition="Available", reason=~"QuorumHealthy|Fenced"}
        and on (etcd_namespace, etcd_cluster)
          external_etcd_operator_cluster_condition{condition="Degraded", status="True"}
      )[2m:30s])
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: An etcd cluster cannot tolerate another failure.
      description: >-
        EtcdCluster {{ $labels.etcd_namespace }}/{{ $labels.etcd_cluster }} loses its quorum if one more member fails.
        Run: kubectl etcd status {{ $labels.etcd_cluster }} -n {{ $labels.etcd_namespace }}

  # Hibernation itself does not set Degraded. A lost volume does, because the cluster may be unable to resume.
  - alert: EtcdDegraded
    expr: |
      last_over_time((
        group by (etcd_namespace, etcd_cluster) (
          external_etcd_operator_cluster_condition{condition="Degraded", status="True"}
          or external_etcd_operator_cluster_condition{condition="Available", status="Unknown"}
        )
        unless on (etcd_namespace, etcd_cluster)
          external_etcd_operator_cluster_condition{condition="Available", status="False", reason!~"Hibernating|Hibernated|Resuming|Fenced"}
        or
        group by (etcd_namespace, etcd_cluster) (external_etcd_operator_cluster_phase{phase="Blocked"})
      )[2m:30s])
    for: 15m
    labels:
      severity: warning
    annotations:
      summary: An etcd cluster has a problem that the operator has not repaired.
      description: >-
        EtcdCluster {{ $labels.etcd_namespace }}/{{ $labels.etcd_cluster }} is degraded or blocked, or its state is unknown.
        Run: kubectl etcd status {{ $labels.etcd_cluster }} -n {{ $labels.etcd_namespace }}

  # A rolling restart also changes the leader, and a CA rotation needs two rolling restarts.
  - alert: EtcdFrequentLeaderChanges
    expr: |
      max by (etcd_namespace, etcd_cluster) (increase(etcd_server_leader_changes_seen_total{job="eeo-member"}[15m])) > 5
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: An etcd cluster changes its leader frequently.
      description: >-
        EtcdCluster {{ $labels.etcd_namespace }}/{{ $labels.etcd_cluster }} had more than 5 leader changes in 15 minutes.
        Run: kubectl etcd status {{ $labels.etcd_cluster }} -n {{ $labels.etcd_namespace }}

  - alert: EtcdSlowFsync
    expr: |
      histogram_quantile(0.99, sum by (etcd_namespace, etcd_cluster, pod, le) (
        rate(etcd_disk_wal_fsync_duration_seconds_bucket{job="eeo-member"}[5m])
      )) > 0.25
    for: 10m
    labels:
      severity: warning
    annotations:
      summary: The disk of an etcd member is slow.
      description: >-
        The 99th percentile of fsync on member {{ $labels.pod }} is {{ $value | humanizeDuration }}.
        Run: kubectl etcd status {{ $labels.etcd_cluster }} -n {{ $labels.etcd_namespace }}

  - alert: EtcdQuotaNearlyFull
    expr: |
      max by (etcd_namespace, etcd_cluster) (
        etcd_mvcc_db_total_size_in_bytes{job="eeo-member"} / (etcd_server_quota_backend_bytes > 0)
      ) > 0.8
    for: 10m
    labels:
      severity: warning
    annotations:
      summary: An etcd database is close to its quota.
      description: >-
        EtcdCluster {{ $labels.etcd_namespace }}/{{ $labels.etcd_cluster }} uses {{ $value | humanizePercentage }} of its quota.
        Run: kubectl etcd status {{ $labels.etcd_cluster }} -n {{ $labels.etcd_namespace }}

  # The claim of a member is named after its pod, which stays a scrape target while etcd crashes.
  # The kubelet has no such series for hostPath volumes, memory, or CSI drivers that report no usage.
  - alert: EtcdVolumeNearlyFull
    expr: |
      max by (etcd_namespace, pod) (
        label_replace(
          label_replace(
            1 - kubelet_volume_stats_available_bytes{persistentvolumeclaim=~"data-.+"} / (kubelet_volume_stats_capacity_bytes > 0),
            "pod", "$1", "persistentvolumeclaim", "data-(.+)"
          ),
          "etcd_namespace", "$1", "namespace", "(.+)"
        )
      )
      * on (etcd_namespace, pod) group_left (etcd_cluster)
        group by (etcd_namespace, etcd_cluster, pod) (up{job="eeo-member"})
      > 0.8
    for: 2m
    labels:
      severity: warning
    annotations:
      summary: The volume of an etcd member is nearly full.
      description: >-
        Member {{ $labels.pod }} uses {{ $value | humanizePercentage }} of its volume, and exits when it is full.
        Run: kubectl etcd status {{ $labels.etcd_cluster }} -n {{ $labels.etcd_namespace }}

  - alert: EtcdBackupStale
    expr: |
      last_over_time((
        max by (etcd_namespace, etcd_cluster, schedule) (external_etcd_operator_backup_too_old) == 1
      )[2m:30s])
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: A scheduled etcd backup is overdue.
      description: >-
        EtcdBackupSchedule {{ $labels.schedule }} is invalid or has no recent successful backup.
        Run: kubectl etcd backups {{ $labels.etcd_cluster }} -n {{ $labels.etcd_namespace }}

  - alert: EtcdBackupRetentionPaused
    expr: |
      last_over_time((
        max by (etcd_namespace, etcd_cluster, schedule) (external_etcd_operator_backup_retention_paused) == 1
      )[2m:30s])
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: An etcd cluster may lack data that its backup store has.
      description: >-
        Retention of EtcdBackupSchedule {{ $labels.schedule }} is paused until you restore that data or accept its loss.
        Run: kubectl describe etcdbackupschedule {{ $labels.schedule }} -n {{ $labels.etcd_namespace }}

  # The metric is absent during a hibernation. The threshold allows for the longest interval, which is 5 minutes.
  - alert: EtcdRecorderLagging
    expr: |
      last_over_time((
        max by (etcd_namespace, etcd_cluster, schedule) (external_etcd_operator_recorder_lag_seconds) > 330
      )[2m:30s])
    for: 3m
    labels:
      severity: warning
    annotations:
      summary: Continuous backup of an etcd cluster is lagging.
      description: >-
        The RPO of EtcdBackupSchedule {{ $labels.schedule }} exceeds five minutes.
        Run: kubectl describe etcdbackupschedule {{ $labels.schedule }} -n {{ $labels.etcd_namespace }}

  # A restart of the recorder leaves a gap of seconds.
  - alert: EtcdRestoreGap
    expr: |
      last_over_time((
        max by (etcd_namespace, etcd_cluster, schedule) (external_etcd_operator_recorder_last_gap_seconds) > 120
        and time() - max by (etcd_namespace, etcd_cluster, schedule) (
          external_etcd_operator_recorder_last_gap_timestamp_seconds
        ) < 3600
      )[2m:30s])
    for: 5m
    labels:
      severity: info
    annotations:
      summary: The recovery window of an etcd cluster has a gap.
      description: >-
        Continuous backup of EtcdBackupSchedule {{ $labels.schedule }} has resumed, but cannot restore the time in between.
        Run: kubectl etcd backups {{ $labels.etcd_cluster }} -n {{ $labels.etcd_namespace }}

  # The threshold is half of the renewal period, so it also suits short-lived certificates.
  # A CA is not rotated while the cluster is hibernated.
  - alert: EtcdCertificateExpiring
    expr: |
      last_over_time((
        min by (etcd_namespace, etcd_cluster, secret) (
          external_etcd_operator_certificate_expiry_timestamp_seconds - time()
          <
          (
            external_etcd_operator_certificate_expiry_timestamp_seconds
            - external_etcd_operator_certificate_renewal_timestamp_seconds
          ) / 2
        )
        unless on (etcd_namespace, etcd_cluster) external_etcd_operator_cluster_phase{phase="Hibernated"}
      )[2m:30s])
    for: 5m
    labels:
      severity: warning
    annotations:
      summary: An etcd certificate was not renewed in time.
      description: >-
        The remaining validity of Secret {{ $labels.secret }} is {{ $value | humanizeDuration }}.
        Run: kubectl etcd status {{ $labels.etcd_cluster }} -n {{ $labels.etcd_namespace }}

  # This is only a warning, because etcd can be healthy while the monitor or its credentials are not.
  - alert: EtcdUnmanagedNotReady
    expr: |
      last_over_time((
        group by (etcd_namespace, etcd_cluster) (
          external_etcd_operator_unmanaged_condition{condition="Ready", status!="True"}
        )
      )[2m:30s])
    for: 10m
    labels:
      severity: warning
    annotations:
      summary: An etcd cluster that the operator does not run is unavailable, or cannot be checked.
      description: >-
        Backups of UnmanagedEtcd {{ $labels.etcd_namespace }}/{{ $labels.etcd_cluster }} may fail.
        Run: kubectl describe unmanagedetcd {{ $labels.etcd_cluster }} -n {{ $labels.etcd_namespace }}

  - alert: EtcdUnmanagedAlarm
    expr: |
      group by (etcd_namespace, etcd_cluster) (
        external_etcd_operator_unmanaged_condition{condition="Degraded", status="True", reason="Alarm"}
      )
    for: 1m
    labels:
      severity: critical
    annotations:
      summary: An etcd cluster that the operator does not run has an alarm.
      description: >-
        UnmanagedEtcd {{ $labels.etcd_namespace }}/{{ $labels.etcd_cluster }} rejects writes.
        Run: kubectl describe unmanagedetcd {{ $labels.etcd_cluster }} -n {{ $labels.etcd_namespace }}

  - alert: EtcdUnmanagedDegraded
    expr: |
      last_over_time((
        group by (etcd_namespace, etcd_cluster, reason) (
          external_etcd_operator_unmanaged_condition{condition="Degraded", status="True", reason!="Alarm"}
        )
      )[2m:30s])
    for: 15m
    labels:
      severity: warning
    annotations:
      summary: An etcd cluster that the operator does not run needs attention.
      description: >-
        UnmanagedEtcd {{ $labels.etcd_namespace }}/{{ $labels.etcd_cluster }} is degraded ({{ $labels.reason }}).
        Run: kubectl describe unmanagedetcd {{ $labels.etcd_cluster }} -n {{ $labels.etcd_namespace }}

  - alert: EtcdBindingBroken
    expr: |
      last_over_time((
        group by (etcd_namespace, etcd_cluster, binding_namespace, binding) (
          external_etcd_operator_binding_condition{condition="Ready", status!="True"}
        )
        unless on (etcd_namespace, etcd_cluster) external_etcd_operator_cluster_phase{phase=~"Creating|Hibernating|Hibernated|Resuming"}
        unless on (binding_namespace, binding) external_etcd_operator_binding_condition{condition="Ready", reason="WaitingForCutover"}
      )[2m:30s])
    for: 15m
    labels:
      severity: warning
    annotations:
      summary: An ApiServerBinding is not ready.
      description: >-
        The API server of binding {{ $labels.binding }} may not have the current etcd configuration.
        Run: kubectl describe apiserverbinding {{ $labels.binding }} -n {{ $labels.binding_namespace }}

  - alert: EtcdMigrationStuck
    expr: |
      time() - max by (etcd_namespace, etcd_cluster, migration) (
        last_over_time(external_etcd_operator_migration_downtime_start_timestamp_seconds[2m])
      ) > 900
    labels:
      severity: critical
    annotations:
      summary: The source of a migration has been fenced for 15 minutes, and the target rejects writes.
      description: >-
        Clients of the source of EtcdMigration {{ $labels.etcd_namespace }}/{{ $labels.migration }} may be unable to write.
        Run: kubectl describe etcdmigration {{ $labels.migration }} -n {{ $labels.etcd_namespace }}

  - alert: EtcdMetricsMissing
    expr: |
      last_over_time((
        group by (etcd_namespace, etcd_cluster) (
          external_etcd_operator_cluster_condition{condition="Available", status="True"}
        )
        unless on (etcd_namespace, etcd_cluster) up{job="eeo-member"} == 1
      )[2m:30s])
    for: 15m
    labels:
      severity: warning
    annotations:
      summary: Prometheus cannot scrape any member of an available etcd cluster.
      description: >-
        Some alerts do not work for EtcdCluster {{ $labels.etcd_namespace }}/{{ $labels.etcd_cluster }}.
        Check that its NetworkPolicies allow Prometheus.

  - alert: EtcdOperatorRolloutFailed
    expr: |
      last_over_time((
        group by (etcd_namespace, etcd_cluster) (
          external_etcd_operator_cluster_condition{condition="UpToDate", reason="RolloutFailed"}
        )
      )[2m:30s])
    for: 10m
    labels:
      severity: warning
    annotations:
      summary: The rollout after an operator upgrade has stopped.
      description: >-
        EtcdCluster {{ $labels.etcd_namespace }}/{{ $labels.etcd_cluster }} did not complete its restart, and the other clusters wait.
        Run: kubectl etcd status {{ $labels.etcd_cluster }} -n {{ $labels.etcd_namespace }}

  # The average also catches a watch that opens and fails again and again.
  - alert: EtcdOperatorWatchesFailing
    expr: |
      min by (namespace, pod) (avg_over_time(external_etcd_operator_cache_synced[3m])) < 0.8
    for: 10m
    labels:
      severity: warning
    annotations:
      summary: A replica of the etcd operator cannot watch the Kubernetes API.
      description: >-
        Pod {{ $labels.namespace }}/{{ $labels.pod }} notices changes late or not at all.
        Run: kubectl logs {{ $labels.pod }} -n {{ $labels.namespace }}

  # The second term finds an installation without a leader while another installation has one.
  - alert: EtcdOperatorNoLeader
    expr: |
      absent(external_etcd_operator_leader == 1)
      or (max by (namespace) (external_etcd_operator_leader) == 0 and on () external_etcd_operator_leader == 1)
    for: 5m
    labels:
      severity: critical
    annotations:
      summary: No replica of the etcd operator is the leader.
      description: >-
        Failed members are not replaced, backups do not start, and certificates are not renewed.
        Run: kubectl get pods -A -l app.kubernetes.io/name=external-etcd-operator
