# Alert rules for Titan, for `rule_files` of Prometheus. They expect the job of docs/reference/metrics.md to be called "titan".
# The rules about servers have the thresholds and words of titan status, titan doctor and the dashboard.
# Each rule works if several jobs scrape a server, if one job has several clusters, and if targets have a label "cluster" of their own, because
# Prometheus then calls Titan's label "exported_cluster". Check changes with: promtool check rules ops/prometheus/alerts.yaml
groups:
  - name: titan
    rules:
      - alert: TitanServerDown
        expr: up{job="titan"} == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Prometheus gets no metrics from {{ $labels.instance }}"
          action: "If titan status shows it as healthy, check the network, the token and the CA of Prometheus. If it is a member that is down, start it with its data directory; if that is lost, run titan member replace OLD NEW unless --keep-voters does that, or without a majority see docs/operations/recover.md#lost-quorum. If it was removed or replaced, or belongs to a cluster from before a restore or a recovery, leave it stopped and delete it from the targets of Prometheus."

      - alert: TitanAllServersDown
        # No server is left to say that there is no leader.
        expr: max by (job) (up{job="titan"}) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "Prometheus gets no metrics from any server of {{ $labels.job }}"
          action: "If titan status reaches them, check the targets, the network, the token and the CA of Prometheus. Otherwise read in their logs why they ended, and start them with their data directories. During a restore, finish it instead. If the data of a majority is lost, see docs/operations/recover.md#lost-quorum; if all of it is, see docs/operations/recover.md#backup."

      - alert: TitanClusterDown
        # Names clusters that share their job with others. The three parts:
        # 1. the cluster that each silent target had last, within a day,
        # 2. unless a server of that cluster answers,
        # 3. and unless the cluster was replaced, as by a restore, a recovery or a new name: one of its targets has appeared in another
        #    cluster, and five minutes later the old one had no leader any more.
        expr: >-
          max by (cluster, exported_cluster) (
            topk by (job, instance) (1, max_over_time(timestamp(titan_build_info)[1d:1m])) and on (job, instance) up == 0
          )
          unless on (cluster, exported_cluster) titan_build_info
          unless on (cluster, exported_cluster) (
            max by (cluster, exported_cluster) (
              max by (job, instance) (
                min by (job, instance, cluster, exported_cluster) (min_over_time(timestamp(titan_build_info)[1d:1m]))
              )
              > on (job, instance) group_right ()
              max by (job, instance, cluster, exported_cluster) (max_over_time(timestamp(titan_build_info)[1d:1m]))
            ) + 300
            > max by (cluster, exported_cluster) (
              max_over_time(timestamp(titan_build_info unless on (job, instance) titan_raft_has_leader == 0)[1d:1m])
              or last_over_time(titan_build_info[1d])
            )
          )
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "Prometheus gets no metrics from any server of the cluster {{ or $labels.exported_cluster $labels.cluster }}"
          action: "If this cluster was replaced or shut down on purpose, leave its servers stopped and delete them from the targets of Prometheus. If titan status reaches them, check the network, the token and the CA of Prometheus. Otherwise read in their logs why they ended, and start them with their data directories. If the data of a majority is lost, see docs/operations/recover.md#lost-quorum; if all of it is, see docs/operations/recover.md#backup."

      - alert: TitanNoLeader
        expr: >-
          max by (cluster, exported_cluster) (
            titan_raft_has_leader
            * on (job, instance) group_left (cluster, exported_cluster)
            max by (job, instance, cluster, exported_cluster) (titan_build_info)
          ) == 0
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: "No leader in the cluster {{ or $labels.exported_cluster $labels.cluster }}, and nothing can be written or read linearizably"
          action: "If a restore or a recovery has replaced this cluster, stop its remaining servers. Otherwise run titan status: a majority of the voters must run, reach each other, and have the same cluster id. Start those that are down, and look in the logs for 'cannot reach a peer', refused peers and stalled state machines. If a majority is lost permanently, see docs/operations/recover.md#lost-quorum."

      - alert: TitanCommitsStalled
        expr: >-
          max by (cluster, exported_cluster) (
            titan_raft_commit_stalled_seconds
            * on (job, instance) group_left (cluster, exported_cluster)
            max by (job, instance, cluster, exported_cluster) (titan_build_info)
          ) > 0
        for: 15s
        labels:
          severity: critical
        annotations:
          summary: "The leader has committed nothing for {{ $value | humanizeDuration }}, although entries wait in the cluster {{ or $labels.exported_cluster $labels.cluster }}"
          action: "Nothing can be written. A majority hears the leader, but doesn't store its entries. Run titan status, look in the logs of all servers for full or slow disks and for dropped messages, and check that the network passes large packets."

      - alert: TitanNotReady
        expr: titan_ready == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} is not ready for clients"
          action: "titan status and its /readyz have the reason. A server that catches up or builds the file of a database gets ready by itself, and a restart makes it begin again."

      - alert: TitanNoFailureTolerated
        expr: titan_raft_failures_tolerated < 1 and on (job, instance) titan_raft_members{kind="voter"} > 2
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A voter has not answered the leader {{ $labels.instance }}, or keeps entries waiting; one more failure stops writes"
          action: "titan status names the voters that the leader does not hear, that keep entries waiting, or that cannot reach each other. Start them, or repair their connections or disks. Replace those that will not come back: titan member replace OLD NEW, or with --keep-voters leave that to the leader and a spare. Stop no other server until then."

      - alert: TitanMemberSilent
        # With --keep-voters. If --replace-after is below two minutes, shorten "for" here and in the next rule.
        expr: titan_raft_peer_replacement_seconds > 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.peer }} is replaced or removed in {{ $value | humanizeDuration }}, unless it answers the leader"
          action: "To keep it, start it with its data directory, or repair its disk, before then. If it is gone for good, the leader needs no help; start another server with a new id and --join as the next spare. titan status names the spare that takes the place of a voter."

      - alert: TitanNoSpare
        expr: titan_raft_peer_replacement_seconds{kind="voter"} and on (job, instance) titan_raft_spares_ready == 0
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.peer }} is due to be replaced in {{ $value | humanizeDuration }}, but no spare is ready"
          action: "Start it with its data directory, or start a server with a new id, an empty data directory, --join and the same --keep-voters. It stays a voter until a spare has caught up. titan status shows whether one is catching up."

      - alert: TitanLeaderChangesOften
        # Prometheus extrapolates, so that 4 changes count as a little more.
        expr: round(increase(titan_raft_unplanned_leader_changes_total[15m])) > 4
        labels:
          severity: warning
        annotations:
          summary: "The leader has changed {{ $value | humanize }} times in the last 15 minutes, as seen by {{ $labels.instance }}"
          action: "Transfers of the leadership don't count. titan doctor and the logs name the cause: a blocked event loop, a slow or full disk, a slow network, or a server that keeps crashing. For slow machines and networks, see docs/operations/change.md#timeouts."

      - alert: TitanServerCopied
        expr: >-
          max by (cluster, exported_cluster, peer) (
            (titan_peer_copy_refused == 1)
            * on (job, instance) group_left (cluster, exported_cluster)
            max by (job, instance, cluster, exported_cluster) (titan_build_info)
          )
        labels:
          severity: warning
        annotations:
          summary: "Two processes ran as {{ $labels.peer }} from copies of one data directory, and one was refused"
          action: "titan status names both addresses. Leave the original running, stop the copy, and delete its data directory. To use its machine for another server, give that a new id, an empty directory and --join. The alert ends 15 minutes after the last refusal."

      - alert: TitanClocksDiffer
        expr: abs(titan_peer_clock_offset_seconds) >= 1 < 60
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The clocks differ: {{ $labels.peer }} is {{ $value | humanizeDuration }} ahead of or behind {{ $labels.instance }}"
          action: "Scheduled jobs, delayed jobs and sessions follow the leader's clock. Synchronize the clocks of all machines with NTP. titan status names the server that differs from the others."

      - alert: TitanClocksFarApart
        expr: abs(titan_peer_clock_offset_seconds) >= 60
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The clocks differ: {{ $labels.peer }} is {{ $value | humanizeDuration }} ahead of or behind {{ $labels.instance }}"
          action: "Jobs run too early or too late while the server with the wrong clock leads. titan status names it. Synchronize its clock with NTP; until then, titan transfer-leader makes another server the leader. If the server with the wrong clock has a --leader-priority, restart it without one, or it takes over again."

      - alert: TitanFollowerLags
        expr: titan_raft_peer_lag_entries >= 10000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.peer }} is {{ $value | humanize }} entries behind the leader"
          action: "If titan status shows that it is down, start it, or remove or replace it. A new member catches up by itself. Otherwise check whether its disk is full or slow, and its network."

      - alert: TitanApplyLags
        expr: titan_raft_commit_index - titan_raft_applied_index > 10000
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The state machine of {{ $labels.instance }} is {{ $value | humanize }} entries behind its log"
          action: "A server that has just started, or waits for a snapshot, catches up by itself. If its log says that the state machine has stalled, find out what that waits for. Otherwise commands arrive faster than it applies them: give it more processor time, make apply faster, or write less."

      - alert: TitanStateMachineStalled
        expr: titan_state_machine_stalled_seconds > 10
        labels:
          severity: critical
        annotations:
          summary: "The state machine of {{ $labels.instance }} has stalled while at the same work for {{ $value | humanizeDuration }}"
          action: "The server applies nothing and answers no queries meanwhile. Its log says whether it is at a command, a query or the copy for a snapshot. Find out what that waits for; a restart applies the same commands again."

      - alert: TitanStateDiverged
        expr: titan_state_diverged_index > 0
        labels:
          severity: critical
        annotations:
          summary: "The state of {{ $labels.instance }} differs from the majority in {{ $labels.machine }} at index {{ $value | printf `%.0f` }}"
          action: "The server votes, but serves no clients. To repair it, run titan snapshot take, stop the server, move the *.snapshot files out of its data directory, and start it again. Find the cause with docs/operations/recover.md#diverged."

      - alert: TitanStatesDisputed
        expr: titan_state_disputed_index > 0
        labels:
          severity: critical
        annotations:
          summary: "The state of {{ $labels.instance }} differs from other servers in {{ $labels.machine }} at index {{ $value | printf `%.0f` }}, and no majority agrees"
          action: "The servers go on serving, and may give different answers. Start any voters that are down, and check that apply uses no clock or random numbers. Then choose the state to keep, and repair the other servers: see docs/operations/recover.md#diverged."

      - alert: TitanDiskSlow
        # One or two slow writes of a quiet server are chance.
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le) (rate(titan_wal_fsync_duration_seconds_bucket[5m]))) > 0.1
          and on (job, instance)
          increase(titan_wal_fsync_duration_seconds_count[5m])
          - ignoring (le) increase(titan_wal_fsync_duration_seconds_bucket{le="0.1"}[5m]) >= 3
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} is slow: over 1 % of the writes in the last 5 minutes took more than 100 ms (99th percentile: {{ $value | humanizeDuration }})"
          action: "Every write of a client waits for a majority of disks. Give the data directory a faster disk, or one without other load such as backups. A machine without spare processor time has the same effect: titan doctor on that machine measures both."

      - alert: TitanDiskFull
        expr: titan_disk_full == 1
        labels:
          severity: critical
        annotations:
          summary: "The disk of {{ $labels.instance }} is full, and it takes no more data while it leads; otherwise it falls behind"
          action: "Delete keys, jobs or rows, move backups away, or make the volume larger. The server goes on by itself, without a restart. Never delete files of the data directory."

      - alert: TitanDiskFillsUp
        expr: titan_limit_used{limit="disk-bytes"} / titan_limit_max{limit="disk-bytes"} > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The disk, with room for two more snapshots, is {{ $value | humanizePercentage }} full on {{ $labels.instance }}"
          action: "Free space, for example by moving backups away, or make the volume larger. A server with a full disk takes no more data while it leads. Never delete files of the data directory."

      - alert: TitanStoreFillsUp
        expr: titan_limit_used{limit="store-bytes"} / titan_limit_max{limit="store-bytes"} > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The store is {{ $value | humanizePercentage }} full on {{ $labels.instance }}"
          action: "A full store refuses writes that need more capacity than is left. Delete keys and failed jobs, and run titan compact. Or raise --store-bytes-max and Node's heap on every server."

      - alert: TitanStoreFull
        expr: increase(titan_requests_refused_total{reason="StoreFull"}[5m]) > 0
        labels:
          severity: critical
        annotations:
          summary: "The store is full on {{ $labels.instance }}, and refuses writes that need more capacity than is left"
          action: "Reads, deletes and writes that fit still work. titan status shows which limit is reached. If it is the store's: delete keys and failed jobs, and run titan compact. Or raise --store-bytes-max and Node's heap on every server."

      - alert: TitanQuotaFillsUp
        expr: label_replace(titan_limit_used / titan_limit_max{limit=~"quota:.+"}, "part", "$1", "limit", "quota:(.+)-bytes") > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The quota of {{ $labels.part }} is {{ $value | humanizePercentage }} full on {{ $labels.instance }}"
          action: "A full quota refuses writes that make its part larger, and other parts go on. Delete keys or jobs there, or raise its --quota on every server."

      - alert: TitanDatabaseFillsUp
        expr: label_replace(titan_limit_used / titan_limit_max{limit=~"sql[.].+"}, "database", "$1", "limit", "sql[.](.+)-bytes") > 0.8
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The database {{ $labels.database }} is {{ $value | humanizePercentage }} full on {{ $labels.instance }}"
          action: "A full database refuses inserts and updates. Delete rows or drop tables, or raise --database-bytes-max (bytesMax) on every server. The page Databases of the dashboard shows the size of each table."

      - alert: TitanDatabaseFull
        expr: increase(titan_sql_failures_total{reason="Full"}[5m]) > 0
        labels:
          severity: critical
        annotations:
          summary: "The database {{ $labels.database }} is full on {{ $labels.instance }}, or its disk has no space for a write"
          action: "Reads still work. titan status shows its size and the free space. Free disk space, delete rows or drop tables, or raise --database-bytes-max (bytesMax) on every server."

      - alert: TitanDatabaseStuck
        expr: titan_sql_write_stuck == 1
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} cannot use its file of the database {{ $labels.database }}"
          action: "The file is damaged, the disk refuses writes, or SQLite keeps failing. titan status and the log have the error. Free space or repair the disk; the server rebuilds the file by itself, without a restart."

      - alert: TitanLimitNear
        # The other rules have the limits that are left out here. A full history of revisions is normal.
        expr: >-
          titan_limit_used{limit!~"(store|history|disk|heap|sql[.].+|quota:.+)-bytes|open-files"}
          / titan_limit_max{limit!~"(store|history|disk|heap|sql[.].+|quota:.+)-bytes|open-files"} > 0.9
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The limit {{ $labels.limit }} is {{ $value | humanizePercentage }} full on {{ $labels.instance }}"
          action: "titan status says what to do. docs/reference/limits.md says what happens beyond the limit."

      - alert: TitanCertificateExpires
        expr: titan_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        labels:
          severity: warning
        annotations:
          summary: "The {{ if eq $labels.certificate \"ca\" }}CA{{ else }}certificate{{ end }} of {{ $labels.instance }} {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}"
          action: "{{ if eq $labels.certificate \"ca\" }}Add a new CA on all servers and clients, then replace the certificates, then remove the old CA.{{ else }}Replace the certificate and its key.{{ end }} Servers read the new files by themselves, but pods of Kubernetes need a restart for a new certificate. See docs/operations/deploy.md#renew."

      - alert: TitanCertificateExpiresNow
        expr: titan_certificate_expiry_timestamp_seconds - time() < 2 * 86400
        labels:
          severity: critical
        annotations:
          summary: "The {{ if eq $labels.certificate \"ca\" }}CA{{ else }}certificate{{ end }} of {{ $labels.instance }} {{ if gt $value 0.0 }}expires in {{ $value | humanizeDuration }}{{ else }}has expired{{ end }}"
          action: "Servers and clients refuse new connections once it has expired. {{ if eq $labels.certificate \"ca\" }}Add a new CA on all servers and clients, then replace the certificates, then remove the old CA.{{ else }}Replace the certificate and its key.{{ end }} Servers read the new files by themselves, but pods of Kubernetes need a restart for a new certificate. See docs/operations/deploy.md#renew."

      - alert: TitanVersionsDiffer
        expr: count by (cluster, exported_cluster) (count by (cluster, exported_cluster, version) (titan_build_info)) > 1
        for: 1d
        labels:
          severity: warning
        annotations:
          summary: "The versions differ: the cluster {{ or $labels.exported_cluster $labels.cluster }} has run several for a day"
          action: "Complete the upgrade: titan status shows the version of each member, and docs/operations/change.md#upgrade has the steps. If all members agree, stop the removed server that still runs."

      - alert: TitanSnapshotsFail
        expr: increase(titan_snapshot_failed_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "A snapshot of {{ $labels.instance }} has failed in the last 15 minutes, and its log grows"
          action: "Its log names the cause. After 'no room for a snapshot', free space for two snapshots; the server tries again by itself. After 'the state machine cannot write its state', remove the value that the log names by a command."

      - alert: TitanConsumerFails
        # The rules about consumers look back for a minute, so that an alert outlasts a change of leader.
        expr: >-
          max_over_time(max by (cluster, exported_cluster, machine, consumer) (
            titan_consumer_failures
            * on (job, instance) group_left (cluster, exported_cluster)
            max by (job, instance, cluster, exported_cluster) (titan_build_info)
          )[1m:]) >= 5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The consumer {{ $labels.consumer }} of {{ $labels.machine }} has failed {{ $value }} times in a row"
          action: "titan status shows the last error, and the leader's log has all of them. Repair the handler or its receiver; the leader keeps the events, and tries again by itself. To give up its events, run titan machine drop-consumer MACHINE CONSUMER, without MACHINE if the machine runs alone."

      - alert: TitanConsumerBehind
        expr: >-
          max_over_time(max by (cluster, exported_cluster, machine, consumer) (
            (titan_consumer_backlog_bytes / titan_consumer_backlog_max_bytes)
            * on (job, instance) group_left (cluster, exported_cluster)
            max by (job, instance, cluster, exported_cluster) (titan_build_info)
          )[1m:]) > 0.25 < 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The backlog of the consumer {{ $labels.consumer }} of {{ $labels.machine }} is at {{ $value | humanizePercentage }} of its limit"
          action: "At the limit, the leader refuses the machine's commands. titan status shows the last error. Without one, the handler hangs, is too slow or has left the program. For more time, raise --backlog-bytes-max. To give up its events, run titan machine drop-consumer MACHINE CONSUMER, without MACHINE if the machine runs alone."

      - alert: TitanConsumerFull
        expr: >-
          max_over_time(max by (cluster, exported_cluster, machine, consumer) (
            (titan_consumer_backlog_bytes / titan_consumer_backlog_max_bytes)
            * on (job, instance) group_left (cluster, exported_cluster)
            max by (job, instance, cluster, exported_cluster) (titan_build_info)
          )[1m:]) >= 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The backlog of the consumer {{ $labels.consumer }} of {{ $labels.machine }} is full, so the leader refuses the machine's commands"
          action: "titan status shows the last error. Repair the handler, or raise --backlog-bytes-max on all servers. To give up its events, run titan machine drop-consumer MACHINE CONSUMER, without MACHINE if the machine runs alone."

      - alert: TitanOutcomesUnknown
        expr: increase(titan_requests_unknown_total[5m]) > 30
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanize }} writes to {{ $labels.instance }} had an unknown outcome in the last 5 minutes"
          action: "Writes time out, or the leader changes while they wait. Check with titan doctor for a majority, a steady leader, fast disks and stalled state machines. Clients should send writes in a session, so that they can repeat them."

      - alert: TitanOverloaded
        expr: sum by (job, instance) (increase(titan_requests_refused_total{reason="Overloaded"}[5m])) > 300
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refused {{ $value | humanize }} requests in the last 5 minutes, because too many waited"
          action: "titan status shows which limit is reached. If it is the log, look for failed snapshots. Otherwise slow clients down, or find out with titan doctor what delays requests: a disk, an event loop or a follower. For short bursts, raise --waiting-requests-max or --waiting-bytes-max."

      - alert: TitanConnectionsRefused
        expr: increase(titan_connections_refused_total[5m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} refused connections in the last 5 minutes, because too many were open"
          action: "Let clients share connections, and look for a program that does not close them. Or raise --connections-max and the limit on open files, which also caps connections."

      - alert: TitanEventLoopBlocked
        # Shorter pauses are normal on a busy machine. If they cause elections, TitanLeaderChangesOften fires.
        expr: round(increase(titan_event_loop_long_pauses_total[10m])) > 2
        labels:
          severity: warning
        annotations:
          summary: "The event loop of {{ $labels.instance }} was blocked for longer than a second, {{ $value | humanize }} times in the last 10 minutes"
          action: "The process gets too little processor time, or one step takes that long: code of a program that embeds the server, a state machine's apply or query, a very large value, or garbage collection. The log says when and for how long. See docs/operations/change.md#timeouts."

      - alert: TitanHeapRunsOut
        # The least in a while is what garbage collection leaves.
        expr: min_over_time(nodejs_heap_size_used_bytes{job="titan"}[10m]) / nodejs_heap_size_limit_bytes{job="titan"} > 0.75
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "Node's heap is {{ $value | humanizePercentage }} full on {{ $labels.instance }}"
          action: "Node ends a process whose heap is full. If all servers are affected, their data is too large: delete keys and run titan compact. If a program embeds the server, also check the program's own memory. Or restart one server after the other with a larger --max-old-space-size in NODE_OPTIONS, and with the memory for it."

      - alert: TitanFilesRunOut
        expr: process_open_fds{job="titan"} / process_max_fds{job="titan"} > 0.9
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The table of open files is {{ $value | humanizePercentage }} full on {{ $labels.instance }}"
          action: "Raise ulimit -n, or LimitNOFILE of systemd, and restart it. Or let clients share connections. If a program embeds the server, its files and connections count, too."

      - alert: TitanBackupFails
        expr: titan_backup_failed_attempts > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The automatic backups of {{ $labels.instance }} fail"
          action: "Its log has the cause after 'an automatic backup has failed'. Check that --backup-dir is mounted, has free space, and lets the server's user create and delete files. The server goes on, and tries again by itself."

      - alert: TitanBackupOld
        expr: titan_backup_age_seconds > 2 * titan_backup_interval_seconds
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The automatic backups of {{ $labels.instance }} are late, and it has saved none for {{ $value | humanizeDuration }}"
          action: "If TitanBackupFails fires too, follow its advice. Otherwise the server waits: its /readyz says whether it lacks a leader or is no member any more. If it is ready, check whether the file system of --backup-dir hangs."

      - alert: TitanArchiveFails
        expr: titan_archive_failed_attempts > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The uploads of {{ $labels.instance }} to the archive fail"
          action: "titan status shows the cause. If the archive waits for members, start or upgrade them. Otherwise check that --archive is reachable, has free space, and lets the server list, read, write and delete. The server goes on, and tries again by itself. A long outage leaves a gap in the archive."

      - alert: TitanArchiveLags
        expr: titan_archive_lag_seconds > 60
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "The archive is {{ $value | humanizeDuration }} behind the log of {{ $labels.instance }}"
          action: "A restore would lose the writes of this time. titan status shows whether uploads fail. If they don't, a large snapshot is being uploaded, or the archive or the network to it is too slow."

      # A server of an idle cluster rarely lists the archive, so only a recent list counts.
      - alert: TitanArchiveUnshared
        expr: |
          (titan_archive_snapshot_timestamp_seconds * on (job, instance) group_left (cluster, exported_cluster) titan_build_info)
            < on (job, cluster, exported_cluster) group_left ()
          max by (job, cluster, exported_cluster) (titan_archive_snapshot_timestamp_seconds * on (job, instance) group_left (cluster, exported_cluster) titan_build_info)
            and on (job, instance) titan_archive_list_age_seconds < 180
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The archive of {{ $labels.instance }} lacks a snapshot that another server sees there"
          action: "The servers don't share their archive, so the loss of one disk can lose archived writes. titan status shows what each can restore. Mount one shared directory on all servers, or use one bucket."

      - alert: TitanArchiveGap
        expr: titan_archive_gap_age_seconds < 86400
        labels:
          severity: warning
        annotations:
          summary: "The archive has a gap, which {{ $labels.instance }} found {{ $value | humanizeDuration }} ago"
          action: "The moments within the gap can't be restored; later ones can, once a new snapshot is uploaded. Run titan snapshot status LOCATION to see the times and histories, and check which history your scripts name. Check that the archive is mounted, and look for failed or slow uploads in the logs. The alert ends after a day."

  # Only the leader reports these metrics. The rules name the cluster instead of the server, so that an alert outlasts a change of leader.
  # They look back for a minute, because no server has the series between the scrapes of the old leader and the new one.
  # An empty name stands for all queues, jobs or locks beyond the limit in docs/reference/metrics.md.
  - name: titan-workload
    rules:
      - alert: TitanJobsFailed
        expr: >-
          max_over_time(max by (cluster, exported_cluster, queue) (
            (titan_queue_jobs{state="failed"} > 0)
            * on (job, instance) group_left (cluster, exported_cluster)
            max by (job, instance, cluster, exported_cluster) (titan_build_info)
          )[1m:])
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} jobs of {{ with $labels.queue }}the queue {{ . }}{{ else }}other queues{{ end }} have failed permanently"
          action: "titan queue list QUEUE --state failed shows their errors. Remove the cause, then run titan queue retry QUEUE --failed. The alert lasts until they are retried, or removed with titan queue remove QUEUE --failed."

      - alert: TitanJobsStuck
        expr: >-
          max_over_time(max by (cluster, exported_cluster, queue) (
            (titan_queue_stuck_jobs > 0)
            * on (job, instance) group_left (cluster, exported_cluster)
            max by (job, instance, cluster, exported_cluster) (titan_build_info)
          )[3m:])
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} jobs of {{ with $labels.queue }}the queue {{ . }}{{ else }}other queues{{ end }} wait for code that fits their history"
          action: "titan queue list QUEUE --stuck shows the jobs, and titan queue get QUEUE ID shows the expected and the actual call. Roll the workers back, or put the change behind job.patched. The jobs then go on by themselves."

      - alert: TitanQueueWithoutWorkers
        expr: >-
          max_over_time(max by (cluster, exported_cluster, queue) (
            (titan_queue_oldest_waiting_seconds > 0 and titan_queue_workers == 0 and titan_queue_paused == 0)
            * on (job, instance) group_left (cluster, exported_cluster)
            max by (job, instance, cluster, exported_cluster) (titan_build_info)
          )[1m:])
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Jobs of {{ with $labels.queue }}the queue {{ . }}{{ else }}other queues{{ end }} wait, and no program works on them"
          action: "Start a worker, and check that it uses this cluster and this name of the queue. If the jobs are meant to wait, run titan queue pause QUEUE."

      - alert: TitanQueueStalled
        expr: >-
          max_over_time(max by (cluster, exported_cluster, queue) (
            (titan_queue_oldest_waiting_seconds > 900 and titan_queue_workers > 0 and titan_queue_paused == 0)
            * on (job, instance) group_left (cluster, exported_cluster)
            max by (job, instance, cluster, exported_cluster) (titan_build_info)
          )[1m:])
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A job of {{ with $labels.queue }}the queue {{ . }}{{ else }}other queues{{ end }} has waited for {{ $value | humanizeDuration }}, although workers run"
          action: "titan queue list QUEUE --state running shows what the workers do. If jobs hang, give them a timeLimit. If they are only many, add workers or raise their concurrency. A job also waits for higher priorities, and for earlier jobs of its group."

      - alert: TitanScheduledJobFails
        expr: >-
          max_over_time(max by (cluster, exported_cluster, name) (
            (titan_cron_failed_runs > 0)
            * on (job, instance) group_left (cluster, exported_cluster)
            max by (job, instance, cluster, exported_cluster) (titan_build_info)
          )[1m:])
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The last {{ $value }} runs of {{ with $labels.name }}the scheduled job {{ . }}{{ else }}another scheduled job{{ end }} failed or were interrupted"
          action: "titan cron JOB shows the errors. An interrupted run means that its program stopped or lost the cluster. Remove the cause, then run titan cron JOB --start. The alert lasts until a run succeeds, or until titan cron JOB --delete."

      - alert: TitanScheduledJobOverdue
        expr: >-
          max_over_time(max by (cluster, exported_cluster, name) (
            (titan_cron_overdue_seconds > 600)
            * on (job, instance) group_left (cluster, exported_cluster)
            max by (job, instance, cluster, exported_cluster) (titan_build_info)
          )[1m:])
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A run of {{ with $labels.name }}the scheduled job {{ . }}{{ else }}another scheduled job{{ end }} has been due for {{ $value | humanizeDuration }}"
          action: "Run titan cron JOB. If no program has the job, start one, or delete the job with --delete. If the previous run still lasts, give the job a time limit. Otherwise look in the log of its program, and check that machine's clock. A job with missed: 0 skips a late run, and the alert lasts until its next one."

      - alert: TitanConsumerStalled
        # A consumer that keeps failing has the alert TitanConsumerFails.
        expr: >-
          max_over_time(max by (cluster, exported_cluster, machine, consumer) (
            (titan_consumer_backlog_events > 0 and titan_consumer_failures < 5)
            * on (job, instance) group_left (cluster, exported_cluster)
            max by (job, instance, cluster, exported_cluster) (titan_build_info)
          )[1m:])
          and changes(max by (cluster, exported_cluster, machine, consumer) (
            titan_consumer_position_index
            * on (job, instance) group_left (cluster, exported_cluster)
            max by (job, instance, cluster, exported_cluster) (titan_build_info)
          )[3m:]) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The consumer {{ $labels.consumer }} of {{ $labels.machine }} makes no progress, although {{ $value }} events wait"
          action: "titan status shows its backlog and any last error. If its handler hangs, give it a timeout. If the leader's program lacks the consumer, deploy it again. To give up its events, run titan machine drop-consumer MACHINE CONSUMER, without MACHINE if the machine runs alone."

      - alert: TitanLockWaitsLong
        # The candidates of an election are meant to wait.
        expr: >-
          max_over_time(max by (cluster, exported_cluster, kind, name) (
            (titan_lock_longest_wait_seconds{kind!="election"} > 900)
            * on (job, instance) group_left (cluster, exported_cluster)
            max by (job, instance, cluster, exported_cluster) (titan_build_info)
          )[1m:])
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A program has waited {{ $value | humanizeDuration }} for {{ with $labels.name }}the {{ $labels.kind }} {{ . }}{{ else }}another {{ $labels.kind }}{{ end }}"
          action: "The page Locks of the dashboard shows the holders. If one hangs, stop its program, or end its lease there. If holders change, more programs ask than get their turn. Programs that are meant to stand by should use an election, which raises no alert."

  - name: titan-databases
    rules:
      - alert: TitanStatementsTimeOut
        expr: increase(titan_sql_failures_total{reason="TimeLimit"}[15m]) > 5
        labels:
          severity: warning
        annotations:
          summary: "{{ $value | humanize }} statements of the database {{ $labels.database }} reached the time limit on {{ $labels.instance }} in the last 15 minutes"
          action: "Other writes wait while the leader tries a slow one. Find the statements by the errors of your programs. Add an index, or change fewer rows at once; otherwise raise --statement-ms-max (statementMsMax)."
