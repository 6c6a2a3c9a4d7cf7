# Tests of ops/prometheus/alerts.yaml, for promtool.
rule_files: [../../ops/prometheus/alerts.yaml]
evaluation_interval: 15s
tests:
  - name: two jobs scrape the servers of a cluster without a leader
    interval: 15s
    input_series:
      - { series: 'titan_raft_has_leader{job="titan", instance="a"}', values: "0x20" }
      - { series: 'titan_raft_has_leader{job="pods", instance="a"}', values: "0x20" }
      - { series: 'titan_build_info{job="titan", instance="a", cluster="c"}', values: "1x20" }
      - { series: 'titan_build_info{job="pods", instance="a", cluster="c"}', values: "1x20" }
    promql_expr_test: &one
      - expr: count by (alertname, cluster, exported_cluster) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples: [{ labels: '{alertname="TitanNoLeader", cluster="c"}', value: 1 }]

  - name: one of two clusters in a job has no leader
    interval: 15s
    input_series:
      - { series: 'titan_raft_has_leader{job="titan", instance="a"}', values: "0x20" }
      - { series: 'titan_raft_has_leader{job="titan", instance="b"}', values: "1x20" }
      - { series: 'titan_build_info{job="titan", instance="a", cluster="c"}', values: "1x20" }
      - { series: 'titan_build_info{job="titan", instance="b", cluster="d"}', values: "1x20" }
    promql_expr_test: *one

  - name: targets have a label "cluster" of their own
    interval: 15s
    input_series:
      - { series: 'titan_raft_has_leader{job="titan", instance="a", cluster="eu"}', values: "0x20" }
      - { series: 'titan_raft_has_leader{job="titan", instance="b", cluster="eu"}', values: "1x20" }
      - { series: 'titan_build_info{job="titan", instance="a", cluster="eu", exported_cluster="c"}', values: "1x20" }
      - { series: 'titan_build_info{job="titan", instance="b", cluster="eu", exported_cluster="d"}', values: "1x20" }
    promql_expr_test:
      - expr: count by (alertname, cluster, exported_cluster) (ALERTS{alertstate="firing"})
        eval_time: 3m
        exp_samples: [{ labels: '{alertname="TitanNoLeader", cluster="eu", exported_cluster="c"}', value: 1 }]

  - name: a server restarts with another version, and a follower sees no leader for a moment
    interval: 15s
    input_series:
      - { series: 'titan_raft_has_leader{job="titan", instance="a"}', values: "1x5 0 1x20" }
      - { series: 'titan_raft_has_leader{job="titan", instance="b"}', values: "1x30" }
      - { series: 'titan_build_info{job="titan", instance="a", cluster="c", version="1"}', values: "1x5 stale" }
      - { series: 'titan_build_info{job="titan", instance="a", cluster="c", version="2"}', values: "_x5 1x20" }
      - { series: 'titan_build_info{job="titan", instance="b", cluster="c", version="1"}', values: "1x30" }
    promql_expr_test: &none
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 2m, exp_samples: [] }
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 5m, exp_samples: [] }

  - name: all servers of one cluster are down, and another one in the job works
    interval: 15s
    input_series:
      - { series: 'up{job="titan", instance="a"}', values: "1x4 0x30" }
      - { series: 'up{job="titan", instance="b"}', values: "1x34" }
      - { series: 'titan_build_info{job="titan", instance="a", cluster="c"}', values: "1x4 stale" }
      - { series: 'titan_build_info{job="titan", instance="b", cluster="d"}', values: "1x34" }
    promql_expr_test:
      - expr: count by (alertname, cluster) (ALERTS{alertstate="firing", severity="critical"})
        eval_time: 5m
        exp_samples: [{ labels: '{alertname="TitanClusterDown", cluster="c"}', value: 1 }]

  - name: limits come near
    interval: 1m
    input_series:
      - { series: 'titan_limit_used{job="titan", instance="a", limit="store-bytes"}', values: "85x20" }
      - { series: 'titan_limit_max{job="titan", instance="a", limit="store-bytes"}', values: "100x20" }
      - { series: 'titan_limit_used{job="titan", instance="a", limit="history-bytes"}', values: "100x20" }
      - { series: 'titan_limit_max{job="titan", instance="a", limit="history-bytes"}', values: "100x20" }
      - { series: 'titan_limit_used{job="titan", instance="a", limit="sessions"}', values: "95x20" }
      - { series: 'titan_limit_max{job="titan", instance="a", limit="sessions"}', values: "100x20" }
      - { series: 'titan_limit_used{job="titan", instance="a", limit="members"}', values: "3x20" }
      - { series: 'titan_limit_max{job="titan", instance="a", limit="members"}', values: "64x20" }
      - { series: 'titan_limit_used{job="titan", instance="a", limit="disk-bytes"}', values: "95x20" }
      - { series: 'titan_limit_max{job="titan", instance="a", limit="disk-bytes"}', values: "100x20" }
      - { series: 'titan_certificate_expiry_timestamp_seconds{job="titan", instance="a", certificate="ca"}', values: "864000x20" }
    promql_expr_test:
      - expr: count by (alertname, limit, certificate) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="TitanStoreFillsUp", limit="store-bytes"}', value: 1 }
          - { labels: '{alertname="TitanLimitNear", limit="sessions"}', value: 1 }
          - { labels: '{alertname="TitanDiskFillsUp", limit="disk-bytes"}', value: 1 }
          - { labels: '{alertname="TitanCertificateExpires", certificate="ca"}', value: 1 }

  - name: clocks differ by a little, by seconds and by hours
    interval: 1m
    input_series:
      - { series: 'titan_peer_clock_offset_seconds{job="titan", instance="a", peer="n2"}', values: "0.9x20" }
      - { series: 'titan_peer_clock_offset_seconds{job="titan", instance="a", peer="n3"}', values: "-2x20" }
      - { series: 'titan_peer_clock_offset_seconds{job="titan", instance="a", peer="n4"}', values: "7200x20" }
    promql_expr_test:
      - expr: count by (alertname, peer) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples:
          - { labels: '{alertname="TitanClocksDiffer", peer="n3"}', value: 1 }
          - { labels: '{alertname="TitanClocksFarApart", peer="n4"}', value: 1 }

  - name: two servers have refused the same copy
    interval: 1m
    input_series:
      - { series: 'titan_build_info{job="titan", instance="a", cluster="c"}', values: "1x20" }
      - { series: 'titan_build_info{job="titan", instance="b", cluster="c"}', values: "1x20" }
      - { series: 'titan_peer_copy_refused{job="titan", instance="a", peer="n2"}', values: "0x20" }
      - { series: 'titan_peer_copy_refused{job="titan", instance="a", peer="n3"}', values: "0x9 1x10" }
      - { series: 'titan_peer_copy_refused{job="titan", instance="b", peer="n3"}', values: "0x9 1x10" }
    promql_expr_test:
      - expr: count by (alertname, peer) (ALERTS{alertstate="firing"})
        eval_time: 10m
        exp_samples: [{ labels: '{alertname="TitanServerCopied", peer="n3"}', value: 1 }]

  - name: one quiet server has a slow write now and then, and another one has only slow writes
    interval: 1m
    input_series:
      - { series: 'titan_wal_fsync_duration_seconds_bucket{job="titan", instance="a", le="0.1"}', values: "0+9.75x20" }
      - { series: 'titan_wal_fsync_duration_seconds_bucket{job="titan", instance="a", le="0.25"}', values: "0+10x20" }
      - { series: 'titan_wal_fsync_duration_seconds_bucket{job="titan", instance="a", le="+Inf"}', values: "0+10x20" }
      - { series: 'titan_wal_fsync_duration_seconds_count{job="titan", instance="a"}', values: "0+10x20" }
      - { series: 'titan_wal_fsync_duration_seconds_bucket{job="titan", instance="b", le="0.1"}', values: "0x20" }
      - { series: 'titan_wal_fsync_duration_seconds_bucket{job="titan", instance="b", le="0.25"}', values: "0+10x20" }
      - { series: 'titan_wal_fsync_duration_seconds_bucket{job="titan", instance="b", le="+Inf"}', values: "0+10x20" }
      - { series: 'titan_wal_fsync_duration_seconds_count{job="titan", instance="b"}', values: "0+10x20" }
    promql_expr_test:
      - expr: count by (alertname, instance) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples: [{ labels: '{alertname="TitanDiskSlow", instance="b"}', value: 1 }]

  - name: a full quota is only a warning about its part
    interval: 15s
    input_series:
      - { series: 'titan_limit_used{instance="a", limit="quota:shop/-bytes"}', values: "100x40" }
      - { series: 'titan_limit_max{instance="a", limit="quota:shop/-bytes"}', values: "100x40" }
      - { series: 'titan_requests_refused_total{instance="a", reason="QuotaFull"}', values: "0+9x40" }
    promql_expr_test:
      - expr: count by (alertname, part) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: [{ labels: '{alertname="TitanQuotaFillsUp", part="shop/"}', value: 1 }]

  - name: one of two clusters commits nothing, and a server of the other catches up for a minute
    interval: 15s
    input_series:
      - { series: 'titan_build_info{job="titan", instance="a", cluster="c"}', values: "1x40" }
      - { series: 'titan_build_info{job="titan", instance="b", cluster="d"}', values: "1x40" }
      - { series: 'titan_raft_commit_stalled_seconds{job="titan", instance="a"}', values: "5+15x40" }
      - { series: 'titan_raft_commit_stalled_seconds{job="titan", instance="b"}', values: "0x40" }
      - { series: 'titan_ready{job="titan", instance="a"}', values: "0x40" }
      - { series: 'titan_ready{job="titan", instance="b"}', values: "1x20 0x4 1x14" }
    promql_expr_test:
      - expr: count by (alertname, cluster, instance) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="TitanCommitsStalled", cluster="c"}', value: 1 }
          - { labels: '{alertname="TitanNotReady", instance="a"}', value: 1 }

  - name: one database is full and stuck, and another has slow statements and mistakes
    interval: 15s
    input_series:
      - { series: 'titan_limit_used{instance="a", limit="sql.shop-bytes"}', values: "95x40" }
      - { series: 'titan_limit_max{instance="a", limit="sql.shop-bytes"}', values: "100x40" }
      - { series: 'titan_limit_used{instance="a", limit="sql.blog-bytes"}', values: "80x40" }
      - { series: 'titan_limit_max{instance="a", limit="sql.blog-bytes"}', values: "100x40" }
      - { series: 'titan_sql_write_stuck{instance="a", database="shop"}', values: "1x40" }
      - { series: 'titan_sql_write_stuck{instance="a", database="blog"}', values: "0x40" }
      - { series: 'titan_sql_failures_total{instance="a", database="shop", reason="Full"}', values: "0+1x40" }
      - { series: 'titan_sql_failures_total{instance="a", database="blog", reason="TimeLimit"}', values: "0+1x40" }
      - { series: 'titan_sql_failures_total{instance="a", database="blog", reason="Constraint"}', values: "0+9x40" }
    promql_expr_test:
      - expr: count by (alertname, database) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - { labels: '{alertname="TitanDatabaseFillsUp", database="shop"}', value: 1 }
          - { labels: '{alertname="TitanDatabaseFull", database="shop"}', value: 1 }
          - { labels: '{alertname="TitanDatabaseStuck", database="shop"}', value: 1 }
          - { labels: '{alertname="TitanStatementsTimeOut", database="blog"}', value: 1 }

  - name: the states of servers differ
    interval: 15s
    input_series:
      - { series: 'titan_state_diverged_index{job="titan", instance="a", machine="seats"}', values: "12x20" }
      - { series: 'titan_state_disputed_index{job="titan", instance="b", machine="orders"}', values: "12x20" }
    promql_expr_test:
      - expr: count by (alertname, machine) (ALERTS{alertstate="firing"})
        eval_time: 1m
        exp_samples:
          - { labels: '{alertname="TitanStateDiverged", machine="seats"}', value: 1 }
          - { labels: '{alertname="TitanStatesDisputed", machine="orders"}', value: 1 }
