# Tests of ops/prometheus/alerts.yaml that cover many minutes, for promtool. The long interval keeps them quick.
rule_files: [../../ops/prometheus/alerts.yaml]
evaluation_interval: 1m
tests:
  - name: a backup was restored on the same machines, and later one server is down
    interval: 1m
    input_series:
      - { series: 'up{job="titan", instance="a"}', values: "1x30" }
      - { series: 'up{job="titan", instance="b"}', values: "1x15 0x15" }
      - { series: 'titan_build_info{job="titan", instance="a", cluster="old"}', values: "1x5 stale" }
      - { series: 'titan_build_info{job="titan", instance="b", cluster="old"}', values: "1x5 stale" }
      - { series: 'titan_build_info{job="titan", instance="a", cluster="new"}', values: "_x8 1x22" }
      - { series: 'titan_build_info{job="titan", instance="b", cluster="new"}', values: "_x8 1x7 stale" }
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 25m
        exp_samples: []

  - name: one server was recovered, and the lost ones are still targets
    interval: 1m
    input_series:
      - { series: 'up{job="titan", instance="a"}', values: "1x5 0x10 1x15" }
      - { series: 'up{job="titan", instance="b"}', values: "1x3 0x27" }
      - { series: 'titan_build_info{job="titan", instance="a", cluster="old"}', values: "1x5 stale" }
      - { series: 'titan_build_info{job="titan", instance="b", cluster="old"}', values: "1x3 stale" }
      - { series: 'titan_build_info{job="titan", instance="a", cluster="new"}', values: "_x17 1x15" }
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 25m
        exp_samples: []

  - name: an old server comes back after a recovery, finds no leader, and is stopped
    interval: 1m
    input_series:
      - { series: 'up{job="titan", instance="a"}', values: "1x30" }
      - { series: 'up{job="titan", instance="b"}', values: "1x3 0x15 1x2 0x10" }
      - { series: 'titan_build_info{job="titan", instance="a", cluster="old"}', values: "1x5 stale" }
      - { series: 'titan_build_info{job="titan", instance="b", cluster="old"}', values: "1x3 stale _x15 1x2 stale" }
      - { series: 'titan_build_info{job="titan", instance="a", cluster="new"}', values: "_x8 1x22" }
      - { series: 'titan_raft_has_leader{job="titan", instance="b"}', values: "1x3 stale _x15 0x2 stale" }
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 29m
        exp_samples: []

  - name: the restored cluster is down, and the alert names only that one
    interval: 1m
    input_series:
      - { series: 'up{job="titan", instance="a"}', values: "1x15 0x15" }
      - { series: 'up{job="titan", instance="x"}', values: "1x30" }
      - { series: 'titan_build_info{job="titan", instance="a", cluster="old"}', values: "1x5 stale" }
      - { series: 'titan_build_info{job="titan", instance="a", cluster="new"}', values: "_x8 1x7 stale" }
      - { series: 'titan_build_info{job="titan", instance="x", cluster="other"}', values: "1x30" }
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="TitanClusterDown", cluster="new"}', value: 1 }

  - name: a removed member has moved to another cluster, and later its first cluster is down
    interval: 1m
    input_series:
      - { series: 'up{job="titan", instance="a"}', values: "1x30" }
      - { series: 'up{job="titan", instance="b"}', values: "1x20 0x10" }
      - { series: 'titan_build_info{job="titan", instance="a", cluster="c"}', values: "1x5 stale" }
      - { series: 'titan_build_info{job="titan", instance="b", cluster="c"}', values: "1x20 stale" }
      - { series: 'titan_build_info{job="titan", instance="a", cluster="d"}', values: "_x8 1x22" }
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="TitanClusterDown", cluster="c"}', value: 1 }

  - name: a replaced member is still a target
    interval: 1m
    input_series:
      - { series: 'up{job="titan", instance="a"}', values: "1x30" }
      - { series: 'up{job="titan", instance="b"}', values: "1x5 0x25" }
      - { series: 'titan_build_info{job="titan", instance="a", cluster="c"}', values: "1x30" }
      - { series: 'titan_build_info{job="titan", instance="b", cluster="c"}', values: "1x5 stale" }
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing"})
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="TitanServerDown"}', value: 1 }

  - name: a cluster is down after an upgrade
    interval: 1m
    input_series:
      - { series: 'up{job="titan", instance="a"}', values: "1x10 0x20" }
      - { series: 'up{job="titan", instance="x"}', values: "1x30" }
      - { series: 'titan_build_info{job="titan", instance="a", cluster="c", version="1"}', values: "1x5 stale" }
      - { series: 'titan_build_info{job="titan", instance="a", cluster="c", version="2"}', values: "_x7 1x3 stale" }
      - { series: 'titan_build_info{job="titan", instance="x", cluster="other"}', values: "1x30" }
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 25m
        exp_samples:
          - { labels: '{alertname="TitanClusterDown", cluster="c"}', value: 1 }

  - name: backups fail, are old, or have failed only for a moment
    interval: 1m
    input_series:
      - { series: 'titan_backup_age_seconds{job="titan", instance="fails"}', values: "3600+60x20" }
      - { series: 'titan_backup_interval_seconds{job="titan", instance="fails"}', values: "3600x20" }
      - { series: 'titan_backup_failed_attempts{job="titan", instance="fails"}', values: "1+1x20" }
      - { series: 'titan_backup_age_seconds{job="titan", instance="old"}', values: "7300+60x20" }
      - { series: 'titan_backup_interval_seconds{job="titan", instance="old"}', values: "3600x20" }
      - { series: 'titan_backup_failed_attempts{job="titan", instance="old"}', values: "0x20" }
      - { series: 'titan_backup_age_seconds{job="titan", instance="good"}', values: "3000+60x10 0+60x9" }
      - { series: 'titan_backup_interval_seconds{job="titan", instance="good"}', values: "3600x20" }
      - { series: 'titan_backup_failed_attempts{job="titan", instance="good"}', values: "0x9 1 0x10" }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - { labels: '{alertname="TitanBackupFails", instance="fails"}', value: 1 }
          - { labels: '{alertname="TitanBackupOld", instance="old"}', value: 1 }

  - name: a voter is silent with and without a spare, a learner is silent, and a server restarts
    interval: 15s
    input_series:
      - { series: 'titan_raft_peer_replacement_seconds{job="titan", instance="a", peer="n3", kind="voter"}', values: "300-15x19" }
      - { series: 'titan_raft_spares_ready{job="titan", instance="a"}', values: "1x20" }
      - { series: 'titan_raft_peer_replacement_seconds{job="titan", instance="b", peer="n3", kind="voter"}', values: "0x20" }
      - { series: 'titan_raft_spares_ready{job="titan", instance="b"}', values: "0x20" }
      - { series: 'titan_raft_peer_replacement_seconds{job="titan", instance="c", peer="n4", kind="learner"}', values: "300-15x19" }
      - { series: 'titan_raft_peer_replacement_seconds{job="titan", instance="c", peer="n2", kind="voter"}', values: "_x5 300 285 270 stale" }
      - { series: 'titan_raft_spares_ready{job="titan", instance="c"}', values: "0x20" }
    promql_expr_test:
      - expr: count by (alertname, instance, peer) (ALERTS{alertstate="firing"})
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="TitanMemberSilent", instance="a", peer="n3"}', value: 1 }
          - { labels: '{alertname="TitanNoSpare", instance="b", peer="n3"}', value: 1 }
          - { labels: '{alertname="TitanMemberSilent", instance="c", peer="n4"}', value: 1 }

  - name: uploads to the archive fail, lag, have left a gap, or had trouble only for a moment
    interval: 1m
    input_series:
      - { series: 'titan_archive_failed_attempts{job="titan", instance="fails"}', values: "1+1x10" }
      - { series: 'titan_archive_lag_seconds{job="titan", instance="slow"}', values: "0+15x10" }
      - { series: 'titan_archive_gap_age_seconds{job="titan", instance="gap"}', values: "_x9 5+60x1" }
      - { series: 'titan_archive_failed_attempts{job="titan", instance="good"}', values: "0x8 1 2" }
      - { series: 'titan_archive_lag_seconds{job="titan", instance="good"}', values: "60x8 70 130" }
      - { series: 'titan_archive_gap_age_seconds{job="titan", instance="good"}', values: "86000+60x10" }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="TitanArchiveFails", instance="fails"}', value: 1 }
          - { labels: '{alertname="TitanArchiveLags", instance="slow"}', value: 1 }
          - { labels: '{alertname="TitanArchiveGap", instance="gap"}', value: 1 }

  - name: a server lists its archive, and misses the latest snapshot of its cluster
    interval: 1m
    input_series:
      - { series: 'titan_build_info{job="titan", instance="leads", cluster="c"}', values: "1x10" }
      - { series: 'titan_archive_snapshot_timestamp_seconds{job="titan", instance="leads"}', values: "900x10" }
      - { series: 'titan_archive_list_age_seconds{job="titan", instance="leads"}', values: "30x10" }
      - { series: 'titan_build_info{job="titan", instance="apart", cluster="c"}', values: "1x10" }
      - { series: 'titan_archive_snapshot_timestamp_seconds{job="titan", instance="apart"}', values: "0x10" }
      - { series: 'titan_archive_list_age_seconds{job="titan", instance="apart"}', values: "30x10" }
      - { series: 'titan_build_info{job="titan", instance="idle", cluster="c"}', values: "1x10" }
      - { series: 'titan_archive_snapshot_timestamp_seconds{job="titan", instance="idle"}', values: "500x10" }
      - { series: 'titan_archive_list_age_seconds{job="titan", instance="idle"}', values: "0+60x10" }
      - { series: 'titan_build_info{job="titan", instance="other", cluster="d"}', values: "1x10" }
      - { series: 'titan_archive_snapshot_timestamp_seconds{job="titan", instance="other"}', values: "500x10" }
      - { series: 'titan_archive_list_age_seconds{job="titan", instance="other"}', values: "30x10" }
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="TitanArchiveUnshared", alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{instance="apart"}', value: 1 }

  - name: jobs wait without workers, with workers, and in a paused queue
    interval: 1m
    input_series:
      - { series: 'titan_build_info{job="titan", instance="a", cluster="c"}', values: "1x10" }
      - { series: 'titan_queue_oldest_waiting_seconds{job="titan", instance="a", queue="alone"}', values: "1000x10" }
      - { series: 'titan_queue_workers{job="titan", instance="a", queue="alone"}', values: "0x10" }
      - { series: 'titan_queue_paused{job="titan", instance="a", queue="alone"}', values: "0x10" }
      - { series: 'titan_queue_oldest_waiting_seconds{job="titan", instance="a", queue="slow"}', values: "1000x10" }
      - { series: 'titan_queue_workers{job="titan", instance="a", queue="slow"}', values: "2x10" }
      - { series: 'titan_queue_paused{job="titan", instance="a", queue="slow"}', values: "0x10" }
      - { series: 'titan_queue_oldest_waiting_seconds{job="titan", instance="a", queue="paused"}', values: "1000x10" }
      - { series: 'titan_queue_workers{job="titan", instance="a", queue="paused"}', values: "0x10" }
      - { series: 'titan_queue_paused{job="titan", instance="a", queue="paused"}', values: "1x10" }
    promql_expr_test:
      - expr: count by (alertname, queue) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="TitanQueueWithoutWorkers", queue="alone"}', value: 1 }
          - { labels: '{alertname="TitanQueueStalled", queue="slow"}', value: 1 }

  - name: a job stays stuck although workers try it, and others only during a deployment
    interval: 1m
    input_series:
      - { series: 'titan_build_info{job="titan", instance="a", cluster="c"}', values: "1x12" }
      - { series: 'titan_queue_stuck_jobs{job="titan", instance="a", queue="changed"}', values: "1x4 0 1x6" }
      - { series: 'titan_queue_stuck_jobs{job="titan", instance="a", queue="deployed"}', values: "9x4 0x7" }
    promql_expr_test:
      - expr: count by (alertname, queue) (ALERTS{alertstate="firing"})
        eval_time: 11m
        exp_samples:
          - { labels: '{alertname="TitanJobsStuck", queue="changed"}', value: 1 }

  - name: scheduled jobs fail or are overdue, and programs wait for a lock and in an election
    interval: 1m
    input_series:
      - { series: 'titan_build_info{job="titan", instance="a", cluster="c"}', values: "1x10" }
      - { series: 'titan_cron_failed_runs{job="titan", instance="a", name="fails"}', values: "2x10" }
      - { series: 'titan_cron_failed_runs{job="titan", instance="a", name="late"}', values: "0x10" }
      - { series: 'titan_cron_overdue_seconds{job="titan", instance="a", name="fails"}', values: "30x10" }
      - { series: 'titan_cron_overdue_seconds{job="titan", instance="a", name="late"}', values: "700+60x10" }
      - { series: 'titan_lock_longest_wait_seconds{job="titan", instance="a", kind="lock", name="stuck"}', values: "1000x10" }
      - { series: 'titan_lock_longest_wait_seconds{job="titan", instance="a", kind="election", name="standby"}', values: "1000x10" }
    promql_expr_test:
      - expr: count by (alertname, name) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples:
          - { labels: '{alertname="TitanScheduledJobFails", name="fails"}', value: 1 }
          - { labels: '{alertname="TitanScheduledJobOverdue", name="late"}', value: 1 }
          - { labels: '{alertname="TitanLockWaitsLong", name="stuck"}', value: 1 }

  - name: 300 jobs have failed, and the leader changes
    interval: 1m
    input_series:
      - { series: 'titan_build_info{job="titan", instance="a", cluster="c"}', values: "1x10" }
      - { series: 'titan_build_info{job="titan", instance="b", cluster="c"}', values: "1x10" }
      - { series: 'titan_queue_jobs{job="titan", instance="a", queue="emails", state="failed"}', values: "300x3 stale" }
      - { series: 'titan_queue_jobs{job="titan", instance="b", queue="emails", state="failed"}', values: "_x4 300x6" }
    alert_rule_test:
      - eval_time: 6m
        alertname: TitanJobsFailed
        exp_alerts:
          - exp_labels: { severity: warning, cluster: c, queue: emails }
            exp_annotations:
              summary: 300 jobs of the queue emails have failed permanently
              action: "titan queue list QUEUE --state failed shows their errors. Remove the cause, then run titan queue retry QUEUE --failed. The alert lasts until they are retried, or removed with titan queue remove QUEUE --failed."

  - name: the new leader is scraped later than the old one, and the alert goes on
    interval: 15s
    input_series:
      - { series: 'titan_build_info{job="titan", instance="a", cluster="c"}', values: "1x40" }
      - { series: 'titan_build_info{job="titan", instance="b", cluster="c"}', values: "1x40" }
      - { series: 'titan_cron_failed_runs{job="titan", instance="a", name="report"}', values: "2x27 stale" }
      - { series: 'titan_cron_failed_runs{job="titan", instance="b", name="report"}', values: "_x29 2x11" }
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 8m
        exp_samples: [{ labels: '{alertname="TitanScheduledJobFails"}', value: 1 }]

  - name: a busy machine has short pauses, two long ones and four elections, and raises no alert
    interval: 15s
    input_series:
      - { series: 'titan_event_loop_blocked_total{job="titan", instance="a"}', values: "0+1x80" }
      - { series: 'titan_event_loop_long_pauses_total{job="titan", instance="a"}', values: "0x69 2x10" }
      - { series: 'titan_raft_unplanned_leader_changes_total{job="titan", instance="a"}', values: "1x69 5x10" }
      - { series: 'titan_event_loop_long_pauses_total{job="titan", instance="b"}', values: "0x69 3x10" }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 19m
        exp_samples: [{ labels: '{alertname="TitanEventLoopBlocked", instance="b"}', value: 1 }]

  - name: a CA has expired, and a certificate expires soon
    interval: 1m
    input_series:
      - { series: 'titan_certificate_expiry_timestamp_seconds{job="titan", instance="a", certificate="ca"}', values: "0x5" }
      - { series: 'titan_certificate_expiry_timestamp_seconds{job="titan", instance="a", certificate="server"}', values: "3660x5" }
    alert_rule_test:
      - eval_time: 1m
        alertname: TitanCertificateExpires
        exp_alerts:
          - exp_labels: { severity: warning, job: titan, instance: a, certificate: ca }
            exp_annotations:
              summary: The CA of a has expired
              action: Add a new CA on all servers and clients, then replace the certificates, then remove the old CA. Servers read the new files by themselves, but pods of Kubernetes need a restart for a new certificate. See docs/operations/deploy.md#renew.
          - exp_labels: { severity: warning, job: titan, instance: a, certificate: server }
            exp_annotations:
              summary: The certificate of a expires in 1h 0m 0s
              action: Replace the certificate and its key. Servers read the new files by themselves, but pods of Kubernetes need a restart for a new certificate. See docs/operations/deploy.md#renew.

  - name: consumers fail or hang across a change of leader, and a busy and an idle one are well
    interval: 1m
    input_series:
      - { series: 'titan_build_info{job="titan", instance="a", cluster="c"}', values: "1x20" }
      - { series: 'titan_build_info{job="titan", instance="b", cluster="c"}', values: "1x20" }
      - { series: 'titan_consumer_backlog_events{job="titan", instance="a", machine="shop", consumer="failing"}', values: "3x2 stale" }
      - { series: 'titan_consumer_backlog_events{job="titan", instance="b", machine="shop", consumer="failing"}', values: "_x3 3x12" }
      - { series: 'titan_consumer_failures{job="titan", instance="a", machine="shop", consumer="failing"}', values: "9x2 stale" }
      - { series: 'titan_consumer_failures{job="titan", instance="b", machine="shop", consumer="failing"}', values: "_x3 9x12" }
      - { series: 'titan_consumer_position_index{job="titan", instance="a", machine="shop", consumer="failing"}', values: "70x2 stale" }
      - { series: 'titan_consumer_position_index{job="titan", instance="b", machine="shop", consumer="failing"}', values: "_x3 70x12" }
      - { series: 'titan_consumer_backlog_events{job="titan", instance="a", machine="shop", consumer="hanging"}', values: "3x2 stale" }
      - { series: 'titan_consumer_backlog_events{job="titan", instance="b", machine="shop", consumer="hanging"}', values: "_x3 3x12" }
      - { series: 'titan_consumer_failures{job="titan", instance="a", machine="shop", consumer="hanging"}', values: "0x2 stale" }
      - { series: 'titan_consumer_failures{job="titan", instance="b", machine="shop", consumer="hanging"}', values: "_x3 0x12" }
      - { series: 'titan_consumer_position_index{job="titan", instance="a", machine="shop", consumer="hanging"}', values: "70x2 stale" }
      - { series: 'titan_consumer_position_index{job="titan", instance="b", machine="shop", consumer="hanging"}', values: "_x3 70x12" }
      - { series: 'titan_consumer_backlog_events{job="titan", instance="b", machine="shop", consumer="busy"}', values: "3x15" }
      - { series: 'titan_consumer_failures{job="titan", instance="b", machine="shop", consumer="busy"}', values: "1x15" }
      - { series: 'titan_consumer_position_index{job="titan", instance="b", machine="shop", consumer="busy"}', values: "70+9x15" }
      - { series: 'titan_consumer_backlog_events{job="titan", instance="b", machine="shop", consumer="idle"}', values: "0x5 1 0x9" }
      - { series: 'titan_consumer_failures{job="titan", instance="b", machine="shop", consumer="idle"}', values: "0x15" }
      - { series: 'titan_consumer_position_index{job="titan", instance="b", machine="shop", consumer="idle"}', values: "70x6 80x8" }
    promql_expr_test:
      - expr: count by (alertname, consumer) (ALERTS{alertstate="firing", alertname=~"TitanConsumer.*"})
        eval_time: 4m
        exp_samples: []
      - expr: count by (alertname, consumer) (ALERTS{alertstate="firing", alertname=~"TitanConsumer.*"})
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="TitanConsumerFails", consumer="failing"}', value: 1 }
          - { labels: '{alertname="TitanConsumerStalled", consumer="hanging"}', value: 1 }

  - name: the backlogs of consumers are small, large and full
    interval: 1m
    input_series:
      - { series: 'titan_build_info{job="titan", instance="a", cluster="c"}', values: "1x20" }
      - { series: 'titan_consumer_backlog_bytes{job="titan", instance="a", machine="shop", consumer="small"}', values: "25x8" }
      - { series: 'titan_consumer_backlog_max_bytes{job="titan", instance="a", machine="shop", consumer="small"}', values: "100x8" }
      - { series: 'titan_consumer_backlog_bytes{job="titan", instance="a", machine="shop", consumer="large"}', values: "26x8" }
      - { series: 'titan_consumer_backlog_max_bytes{job="titan", instance="a", machine="shop", consumer="large"}', values: "100x8" }
      - { series: 'titan_consumer_backlog_bytes{job="titan", instance="a", machine="shop", consumer="full"}', values: "100x8" }
      - { series: 'titan_consumer_backlog_max_bytes{job="titan", instance="a", machine="shop", consumer="full"}', values: "100x8" }
    promql_expr_test:
      - expr: count by (alertname, consumer) (ALERTS{alertstate="firing", alertname=~"TitanConsumer.*"})
        eval_time: 2m
        exp_samples:
          - { labels: '{alertname="TitanConsumerFull", consumer="full"}', value: 1 }
      - expr: count by (alertname, consumer) (ALERTS{alertstate="firing", alertname=~"TitanConsumer.*"})
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="TitanConsumerBehind", consumer="large"}', value: 1 }
          - { labels: '{alertname="TitanConsumerFull", consumer="full"}', value: 1 }
