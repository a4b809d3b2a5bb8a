# Run with "promtool test rules alerts_test.yml", or with ".ci/run external".
rule_files: [alerts.yml]
evaluation_interval: 15s
tests:
  - name: A job named after the library alerts even if no scrape ever succeeded, but not for a restart.
    interval: 1m
    input_series:
      - series: up{job="shop-distlock", instance="shop-1"}
        values: 0+0x20
      - series: up{job="shop-distlock", instance="shop-2"}
        values: 1 0 0 0 1+0x16
      - series: up{job="printer", instance="printer-1"}
        values: 0+0x20
    alert_rule_test:
      - {eval_time: 4m, alertname: DistlockScrapeFails, exp_alerts: []}
      - eval_time: 10m
        alertname: DistlockScrapeFails
        exp_alerts:
          - exp_labels: {severity: warning, job: shop-distlock, instance: shop-1}
            exp_annotations:
              summary: Prometheus cannot scrape shop-1 of job shop-distlock, so the other alerts miss that process.
              description: Look up the error on the Targets page. After a 401 or 403, give Prometheus a password that Config.Operator accepts for /metrics. Otherwise check that the process runs and is reachable.

  - name: In any job, a process that used to be scraped alerts, and another program does not.
    interval: 1m
    input_series:
      - series: up{job="hosts", instance="shop-1"}
        values: 1 1 0+0x60
      - series: distlock_info{job="hosts", instance="shop-1", group="shop"}
        values: 1 1 stale
      - series: up{job="hosts", instance="shop-2"}
        values: 1+0x62
      - series: distlock_info{job="hosts", instance="shop-2", group="shop"}
        values: 1+0x62
      - series: up{job="hosts", instance="printer-1"}
        values: 0+0x62
    alert_rule_test:
      - eval_time: 1h
        alertname: DistlockScrapeFails
        exp_alerts:
          - exp_labels: {severity: warning, job: hosts, instance: shop-1}
            exp_annotations:
              summary: Prometheus cannot scrape shop-1 of job hosts, so the other alerts miss that process.
              description: Look up the error on the Targets page. After a 401 or 403, give Prometheus a password that Config.Operator accepts for /metrics. Otherwise check that the process runs and is reachable.

  - name: A rollout replaces the pods with ones that refuse the scrape.
    interval: 1m
    input_series:
      - series: up{namespace="prod", job="pods", instance="old"}
        values: 1 1 stale
      - series: distlock_info{namespace="prod", job="pods", instance="old", group="shop"}
        values: 1 1 stale
      - series: up{namespace="prod", job="pods", instance="new"}
        values: _ _ 0+0x60
      - series: distlock_info{namespace="test", job="pods", instance="other", group="shop"}
        values: 1+0x62
      - series: up{namespace="office", job="pods", instance="printer-1"}
        values: 0+0x62
    alert_rule_test:
      - eval_time: 1h
        alertname: DistlockScrapeFails
        exp_alerts:
          - exp_labels: {severity: warning, namespace: prod, job: pods, instance: new}
            exp_annotations:
              summary: Prometheus cannot scrape new of job pods, so the other alerts miss that process.
              description: Look up the error on the Targets page. After a 401 or 403, give Prometheus a password that Config.Operator accepts for /metrics. Otherwise check that the process runs and is reachable.

  - name: An election is no alert, and the leader of another group does not count.
    interval: 15s
    input_series:
      - series: distlock_leader{group="shop", member="shop-1"}
        values: 1 0+0x20
      - series: distlock_leader{group="shop", member="shop-2"}
        values: 0 0 1 1 0 0 0 0 1
      - series: distlock_leader{group="mail", member="mail-1"}
        values: 1+0x20
    alert_rule_test:
      - {eval_time: 15s, alertname: DistlockNoLeader, exp_alerts: []}
      - {eval_time: 1m15s, alertname: DistlockNoLeader, exp_alerts: []}
      - eval_time: 1m30s
        alertname: DistlockNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, group: shop}
            exp_annotations:
              summary: No locks can be granted in shop, because it has no leader.
              description: Open the lock dashboard on any process. It shows whether voters are missing or the witness is failing, and what to do.
      - {eval_time: 2m, alertname: DistlockNoLeader, exp_alerts: []}

  - name: Two leaders of one group cause an alert after two minutes.
    interval: 15s
    input_series:
      - series: distlock_leader{group="shop", member="shop-1"}
        values: 1+0x20
      - series: distlock_leader{group="shop", member="shop-2"}
        values: 1+0x10 0+0x9
      - series: distlock_leader{group="mail", member="mail-1"}
        values: 1+0x20
    alert_rule_test:
      - {eval_time: 1m45s, alertname: DistlockTwoClusters, exp_alerts: []}
      - eval_time: 2m
        alertname: DistlockTwoClusters
        exp_alerts:
          - exp_labels: {severity: critical, group: shop}
            exp_annotations:
              summary: shop has several leaders. Two processes may hold the same lock.
              description: One cluster dissolves once the leaders can reach each other. Check the network, Peers and the secret, or stop one cluster. Give separate deployments their own Config.Group.
      - {eval_time: 3m, alertname: DistlockTwoClusters, exp_alerts: []}

  - name: 2 of 3 voters cause an alert. 3 of 3, 4 of 5 and 1 of 1 do not.
    interval: 15s
    input_series:
      - series: distlock_cluster_voters{group="shop", member="shop-1"}
        values: 3+0x60
      - series: distlock_cluster_voters_answering{group="shop", member="shop-1"}
        values: 2+0x22 3+0x20
      - series: distlock_cluster_voters{group="mail", member="mail-1"}
        values: 5+0x60
      - series: distlock_cluster_voters_answering{group="mail", member="mail-1"}
        values: 4+0x60
      - series: distlock_cluster_voters{group="solo", member="solo-1"}
        values: 1+0x60
      - series: distlock_cluster_voters_answering{group="solo", member="solo-1"}
        values: 1+0x60
    alert_rule_test:
      - {eval_time: 4m45s, alertname: DistlockNoSpareVoter, exp_alerts: []}
      - eval_time: 5m
        alertname: DistlockNoSpareVoter
        exp_alerts:
          - exp_labels: {severity: warning, group: shop, member: shop-1}
            exp_annotations:
              summary: If one more voter in shop fails, no locks can be granted.
              description: Start the missing voter, or add a process that can vote.
      - {eval_time: 6m, alertname: DistlockNoSpareVoter, exp_alerts: []}

  - name: Two voters cause an alert, unless the service has declared that it is small.
    interval: 1m
    input_series:
      - {series: 'distlock_cluster_voters{group="degraded", member="a"}', values: 2x6}
      - {series: 'distlock_cluster_voters_answering{group="degraded", member="a"}', values: 2x6}
      - {series: 'distlock_cluster_voters_expected{group="degraded", member="a"}', values: 3x6}
      - {series: 'distlock_cluster_voters{group="small", member="a"}', values: 2x6}
      - {series: 'distlock_cluster_voters_answering{group="small", member="a"}', values: 2x6}
      - {series: 'distlock_cluster_voters_expected{group="small", member="a"}', values: 1x6}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="DistlockNoSpareVoter", group="degraded"}', value: 1}

  - name: 80% of MaxState cause an alert. A cluster without a limit causes none.
    interval: 15s
    input_series:
      - series: distlock_cluster_state_bytes{group="shop", member="shop-1"}
        values: 79+0x4 80+0x8
      - series: distlock_cluster_max_state_bytes{group="shop", member="shop-1"}
        values: 100+0x12
      - series: distlock_cluster_state_bytes{group="mail", member="mail-1"}
        values: 500+0x12
      - series: distlock_cluster_max_state_bytes{group="mail", member="mail-1"}
        values: 0+0x12
    alert_rule_test:
      - {eval_time: 1m, alertname: DistlockMemoryNearLimit, exp_alerts: []}
      - eval_time: 2m
        alertname: DistlockMemoryNearLimit
        exp_alerts:
          - exp_labels: {severity: warning, group: shop}
            exp_annotations:
              summary: Locks in shop are near their memory limit, at which new locks fail.
              description: Hold fewer locks, or raise the memory limit or MaxState on every process that can vote.

  - name: Repeated timeouts cause an alert. A single timeout and failures of TryLock do not.
    interval: 15s
    input_series:
      - series: distlock_lock_failures_total{group="shop", member="shop-1", reason="timeout"}
        values: 0+30x24 720+0x40
      - series: distlock_lock_failures_total{group="mail", member="mail-1", reason="timeout"}
        values: 0 1+0x60
      - series: distlock_lock_failures_total{group="mail", member="mail-1", reason="held"}
        values: 0+9x60
    alert_rule_test:
      - {eval_time: 5m, alertname: DistlockRequestsTimeOut, exp_alerts: []}
      - eval_time: 5m15s
        alertname: DistlockRequestsTimeOut
        exp_alerts:
          - exp_labels: {severity: warning, group: shop}
            exp_annotations:
              summary: Lock requests in shop keep timing out.
              description: Open the lock dashboard. It shows the keys with waiters, and their holders.
      - {eval_time: 12m, alertname: DistlockRequestsTimeOut, exp_alerts: []}

  - name: Lost locks cause an alert for ten minutes. A restart and a lost session without locks do not.
    interval: 15s
    input_series:
      - series: distlock_locks_lost_total{group="shop", member="shop-1", reason="session"}
        values: 0+0x3 1+0x60
      - series: distlock_locks_lost_total{group="mail", member="mail-1", reason="session"}
        values: 3 3 0+0x60
      - series: distlock_sessions_lost_total{group="mail", member="mail-1"}
        values: 0+0x3 1+0x60
    alert_rule_test:
      - {eval_time: 45s, alertname: DistlockLocksLost, exp_alerts: []}
      - eval_time: 1m
        alertname: DistlockLocksLost
        exp_alerts:
          - exp_labels: {severity: warning, group: shop}
            exp_annotations:
              summary: A process in shop lost its session and the locks that it held.
              description: The process was paused or had no leader for most of SessionTTL. Search the logs for "session lost".
      - eval_time: 10m
        alertname: DistlockLocksLost
        exp_alerts:
          - exp_labels: {severity: warning, group: shop}
            exp_annotations:
              summary: A process in shop lost its session and the locks that it held.
              description: The process was paused or had no leader for most of SessionTTL. Search the logs for "session lost".
      - {eval_time: 12m, alertname: DistlockLocksLost, exp_alerts: []}

  - name: 2% of slow writes cause an alert. 0.5% do not.
    interval: 15s
    input_series:
      - series: distlock_raft_log_write_seconds_bucket{group="shop", member="shop-1", le="0.1"}
        values: 0+980x60
      - series: distlock_raft_log_write_seconds_bucket{group="shop", member="shop-1", le="0.3"}
        values: 0+1000x60
      - series: distlock_raft_log_write_seconds_bucket{group="shop", member="shop-1", le="+Inf"}
        values: 0+1000x60
      - series: distlock_raft_log_write_seconds_bucket{group="shop", member="shop-2", le="0.1"}
        values: 0+995x60
      - series: distlock_raft_log_write_seconds_bucket{group="shop", member="shop-2", le="0.3"}
        values: 0+1000x60
      - series: distlock_raft_log_write_seconds_bucket{group="shop", member="shop-2", le="+Inf"}
        values: 0+1000x60
    alert_rule_test:
      - {eval_time: 5m, alertname: DistlockSlowDisk, exp_alerts: []}
      - eval_time: 5m15s
        alertname: DistlockSlowDisk
        exp_alerts:
          - exp_labels: {severity: info, group: shop, member: shop-1}
            exp_annotations:
              summary: The disk on shop-1 in shop is slow.
              description: More than 1% of its log writes take over 100 ms. Move DataDir to a faster or less busy disk.

  - name: A voter whose witness fails for a minute causes an alert. A client and a short failure do not.
    interval: 15s
    input_series:
      - series: distlock_info{group="shop", member="shop-1", role="voter"}
        values: 1+0x140
      - series: distlock_witness_failing{group="shop", member="shop-1"}
        values: 1+0x8 0+0x8
      - series: distlock_info{group="shop", member="shop-2", role="voter"}
        values: 1+0x140
      - series: distlock_witness_failing{group="shop", member="shop-2"}
        values: 1 1 0+0x16
      - series: distlock_info{group="shop", member="shop-9", role="client"}
        values: 1+0x140
      - series: distlock_witness_failing{group="shop", member="shop-9"}
        values: 1+0x16
    alert_rule_test:
      - {eval_time: 45s, alertname: DistlockWitnessFails, exp_alerts: []}
      - eval_time: 1m
        alertname: DistlockWitnessFails
        exp_alerts:
          - exp_labels: {severity: warning, group: shop, member: shop-1}
            exp_annotations:
              summary: The witness for shop is failing on shop-1.
              description: Witness calls are failing on this process or its leader. The lock dashboard shows which, and how much of the lease is left.
      - {eval_time: 3m, alertname: DistlockWitnessFails, exp_alerts: []}

  - name: The end of the last lease causes an alert. That of one voter, of a client or of a lost majority does not.
    interval: 15s
    input_series:
      - series: distlock_info{group="shop", member="shop-1", role="voter"}
        values: 1+0x140
      - series: distlock_witness_failing{group="shop", member="shop-1"}
        values: 0 1 1 1 1 1 1 0
      - series: distlock_witness_lease_left_seconds{group="shop", member="shop-1"}
        values: 80 65 50 35 20 5 0 80
      - series: distlock_witness_timeout_seconds{group="shop", member="shop-1"}
        values: 100+0x8
      - series: distlock_info{group="shop", member="shop-2", role="voter"}
        values: 1+0x140
      - series: distlock_witness_failing{group="shop", member="shop-2"}
        values: 1+0x8
      - series: distlock_witness_lease_left_seconds{group="shop", member="shop-2"}
        values: 0+0x8
      - series: distlock_witness_timeout_seconds{group="shop", member="shop-2"}
        values: 100+0x8
      - series: distlock_info{group="mail", member="mail-1", role="voter"}
        values: 1+0x140
      - series: distlock_witness_failing{group="mail", member="mail-1"}
        values: 0+0x8
      - series: distlock_witness_lease_left_seconds{group="mail", member="mail-1"}
        values: 0+0x8
      - series: distlock_witness_timeout_seconds{group="mail", member="mail-1"}
        values: 100+0x8
      - series: distlock_info{group="mail", member="mail-9", role="client"}
        values: 1+0x140
      - series: distlock_witness_failing{group="mail", member="mail-9"}
        values: 1+0x8
      - series: distlock_witness_lease_left_seconds{group="mail", member="mail-9"}
        values: 0+0x8
      - series: distlock_witness_timeout_seconds{group="mail", member="mail-9"}
        values: 100+0x8
    alert_rule_test:
      - {eval_time: 45s, alertname: DistlockWitnessLeaseEnds, exp_alerts: []}
      - eval_time: 1m
        alertname: DistlockWitnessLeaseEnds
        exp_alerts:
          - exp_labels: {severity: critical, group: shop}
            exp_annotations:
              summary: The witness for shop is failing, and the lease is running out. No locks are granted without it.
              description: Open the lock dashboard, which shows the error. The cluster resumes when the witness recovers.
      - eval_time: 1m30s
        alertname: DistlockWitnessLeaseEnds
        exp_alerts:
          - exp_labels: {severity: critical, group: shop}
            exp_annotations:
              summary: The witness for shop is failing, and the lease is running out. No locks are granted without it.
              description: Open the lock dashboard, which shows the error. The cluster resumes when the witness recovers.
      - {eval_time: 1m45s, alertname: DistlockWitnessLeaseEnds, exp_alerts: []}

  - name: A witness that is unused for half an hour causes an alert. A process that still joins does not.
    interval: 15s
    input_series:
      - series: distlock_info{group="shop", member="shop-1", role="voter"}
        values: 1+0x140
      - series: distlock_witness_in_use{group="shop", member="shop-1"}
        values: 0+0x124 1+0x8
      - series: distlock_info{group="mail", member="mail-9", role="client"}
        values: 1+0x140
      - series: distlock_witness_in_use{group="mail", member="mail-9"}
        values: 0+0x140
    alert_rule_test:
      - {eval_time: 29m, alertname: DistlockWitnessUnused, exp_alerts: []}
      - eval_time: 30m
        alertname: DistlockWitnessUnused
        exp_alerts:
          - exp_labels: {severity: warning, group: shop}
            exp_annotations:
              summary: shop is not using its witness, so it cannot recover automatically from losing quorum.
              description: Open the lock dashboard. It shows the processes that lack Config.Witness, or the error.
      - {eval_time: 32m, alertname: DistlockWitnessUnused, exp_alerts: []}

  - name: A witness that stays over 80% full causes an alert, whichever process leads.
    interval: 30s
    input_series:
      - series: distlock_cluster_pages_used_ratio{group="shop", member="shop-1"}
        values: 0.5 0.85 stale
      - series: distlock_cluster_pages_used_ratio{group="shop", member="shop-2"}
        values: _ _ 0.85 0.85 0.85 0.7
    alert_rule_test:
      - {eval_time: 30s, alertname: DistlockWitnessNearlyFull, exp_alerts: []}
      - eval_time: 2m
        alertname: DistlockWitnessNearlyFull
        exp_alerts:
          - exp_labels: {severity: warning, group: shop}
            exp_annotations:
              summary: The witness for shop is over 80% full. Once it is full, long detached locks and cooldowns fail with ErrLimit.
              description: On Kubernetes, add more pages to the Role. Otherwise hold fewer such locks, shorten their values, or set a DataDir.
      - {eval_time: 3m, alertname: DistlockWitnessNearlyFull, exp_alerts: []}

  - name: A takeover by new processes causes an alert for ten minutes. A rolling update does not.
    interval: 15s
    input_series:
      - series: distlock_witness_takeovers_total{group="shop", member="shop-1"}
        values: 2 2 2 stale
      - series: distlock_witness_takeovers_total{group="shop", member="shop-4"}
        values: _ _ _ _ _ _ 3+0x60
      - series: distlock_witness_takeovers_total{group="mail", member="mail-1"}
        values: 5 5 5 stale
      - series: distlock_witness_takeovers_total{group="mail", member="mail-4"}
        values: _ _ 5+0x60
    alert_rule_test:
      - {eval_time: 1m15s, alertname: DistlockTakeover, exp_alerts: []}
      - eval_time: 1m30s
        alertname: DistlockTakeover
        exp_alerts:
          - exp_labels: {severity: warning, group: shop}
            exp_annotations:
              summary: shop lost quorum and all ordinary locks, and a new cluster took over.
              description: Find out why most voters failed at the same time. Set Config.Zone, and run processes on more machines.
      - eval_time: 10m
        alertname: DistlockTakeover
        exp_alerts:
          - exp_labels: {severity: warning, group: shop}
            exp_annotations:
              summary: shop lost quorum and all ordinary locks, and a new cluster took over.
              description: Find out why most voters failed at the same time. Set Config.Zone, and run processes on more machines.
      - {eval_time: 11m, alertname: DistlockTakeover, exp_alerts: []}

  - name: A job that fails causes an alert, also if the leader changes. A paused one does not.
    interval: 1m
    input_series:
      - series: distlock_cluster_job_failures{group="shop", member="shop-1", key="report", kind="cron"}
        values: 2+0x2 stale
      - series: distlock_cluster_job_failures{group="shop", member="shop-2", key="report", kind="cron"}
        values: _x3 2+0x5
      - series: distlock_cluster_job_paused{group="shop", member="shop-2", key="report", kind="cron"}
        values: _x3 0+0x5
      - series: distlock_cluster_job_failures{group="shop", member="shop-2", key="healthy", kind="cron"}
        values: 0+0x8
      - series: distlock_cluster_job_failures{group="shop", member="shop-2", key="retired", kind="cron"}
        values: 2+0x8
      - series: distlock_cluster_job_paused{group="shop", member="shop-2", key="retired", kind="cron"}
        values: 1+0x8
    alert_rule_test:
      - {eval_time: 4m, alertname: DistlockJobFails, exp_alerts: []}
      - eval_time: 5m
        alertname: DistlockJobFails
        exp_alerts:
          - exp_labels: {severity: warning, group: shop, key: report}
            exp_annotations:
              summary: The job report in shop is failing.
              description: Open the lock dashboard. It shows where the job last ran and why it failed.

  - name: A job that misses ticks causes an alert, also if the leader changes. A paused one does not.
    interval: 1m
    input_series:
      - series: distlock_cluster_job_tick_missed{group="shop", member="shop-1", key="report", kind="cron"}
        values: 1+0x2 stale
      - series: distlock_cluster_job_tick_missed{group="shop", member="shop-2", key="report", kind="cron"}
        values: _x3 1+0x5
      - series: distlock_cluster_job_paused{group="shop", member="shop-2", key="report", kind="cron"}
        values: _x3 0+0x5
      - series: distlock_cluster_job_tick_missed{group="shop", member="shop-2", key="healthy", kind="cron"}
        values: 0+0x8
      - series: distlock_cluster_job_tick_missed{group="shop", member="shop-2", key="retired", kind="cron"}
        values: 1+0x8
      - series: distlock_cluster_job_paused{group="shop", member="shop-2", key="retired", kind="cron"}
        values: 1+0x8
    alert_rule_test:
      - {eval_time: 4m, alertname: DistlockJobMissesTicks, exp_alerts: []}
      - eval_time: 5m
        alertname: DistlockJobMissesTicks
        exp_alerts:
          - exp_labels: {severity: warning, group: shop, key: report}
            exp_annotations:
              summary: The job report in shop is missing ticks.
              description: A run is taking too long, the cluster had no leader, or no process calls RunCron. The next run that skips no tick clears this alert, so you can trigger one. If the job was removed, pause it.

  # shop-1 leads until all pods stop. shop-2 leads the next cluster, which has restored the jobs.
  - name: A failed and a missed tick cause alerts again after a restart of all pods.
    interval: 1m
    input_series:
      - series: distlock_cluster_job_failures{group="shop", member="shop-1", key="report", kind="cron"}
        values: 0 1x6 stale
      - series: distlock_cluster_job_failures{group="shop", member="shop-2", key="report", kind="cron"}
        values: _x10 1x10
      - series: distlock_cluster_job_tick_missed{group="shop", member="shop-1", key="export", kind="cron"}
        values: 0 1x6 stale
      - series: distlock_cluster_job_tick_missed{group="shop", member="shop-2", key="export", kind="cron"}
        values: _x10 1x10
    promql_expr_test:
      - expr: &firingJobAlerts count by (alertname, key) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples: &reportFailsAndExportMisses
          - {labels: '{alertname="DistlockJobFails", key="report"}', value: 1}
          - {labels: '{alertname="DistlockJobMissesTicks", key="export"}', value: 1}
      - {expr: *firingJobAlerts, eval_time: 15m, exp_samples: *reportFailsAndExportMisses}

  # No series rises here: the old leader has seen no fault, and the new one begins above zero.
  - name: Ticks that get lost with their cluster cause alerts, although no counter increases.
    interval: 1m
    input_series:
      - series: distlock_cluster_job_failures{group="shop", member="shop-1", key="report", kind="cron"}
        values: 0x2 stale
      - series: distlock_cluster_job_tick_missed{group="shop", member="shop-1", key="export", kind="cron"}
        values: 0x2 stale
      - series: distlock_cluster_job_failures{group="shop", member="shop-2", key="report", kind="cron"}
        values: _x5 1x6
      - series: distlock_cluster_job_tick_missed{group="shop", member="shop-2", key="export", kind="cron"}
        values: _x5 1x6
      - series: distlock_job_runs_total{group="shop", member="shop-2", kind="cron", result="failed"}
        values: _x5 1x6
      - series: distlock_job_ticks_missed_total{group="shop", member="shop-2"}
        values: _x5 1x6
    promql_expr_test:
      - {expr: *firingJobAlerts, eval_time: 9m, exp_samples: []}
      - {expr: *firingJobAlerts, eval_time: 10m, exp_samples: *reportFailsAndExportMisses}

  - name: A failed or missed tick causes no alert if a later run succeeds within five minutes.
    interval: 1m
    input_series:
      - series: distlock_cluster_job_failures{group="shop", member="shop-1", key="report", kind="cron"}
        values: 1x4 0x2
      - series: distlock_cluster_job_tick_missed{group="shop", member="shop-1", key="export", kind="cron"}
        values: 1x4 0x2
    promql_expr_test:
      - {expr: *firingJobAlerts, eval_time: 4m45s, exp_samples: []}
      - {expr: *firingJobAlerts, eval_time: 5m, exp_samples: []}

  # Each group plays one story of a job that is due at 1:00, which is 3600 on the first day and 90000
  # on the second. Where the member changes, all pods have restarted.
  - name: The manual's query for a stale job finds only a lost night, also across a restart of all pods.
    interval: 1h
    input_series:
      - series: distlock_cluster_job_last_success_timestamp_seconds{group="never-due", member="a", key="report", kind="cron"}
        values: 0x28

      - series: distlock_cluster_job_last_success_timestamp_seconds{group="healthy", member="a", key="report", kind="cron"}
        values: 0 3600x23 90000x3

      - series: distlock_cluster_job_last_success_timestamp_seconds{group="healthy-restarted", member="a", key="report", kind="cron"}
        values: 0 3600 stale
      - series: distlock_cluster_job_last_success_timestamp_seconds{group="healthy-restarted", member="b", key="report", kind="cron"}
        values: _x2 0x22 90000x3

      - series: distlock_cluster_job_last_success_timestamp_seconds{group="just-restarted", member="a", key="report", kind="cron"}
        values: 0 3600x23 90000 stale
      - series: distlock_cluster_job_last_success_timestamp_seconds{group="just-restarted", member="b", key="report", kind="cron"}
        values: _x26 0x2

      - series: distlock_cluster_job_last_success_timestamp_seconds{group="lost", member="a", key="report", kind="cron"}
        values: 0 3600x27

      - series: distlock_cluster_job_last_success_timestamp_seconds{group="lost-restarted", member="a", key="report", kind="cron"}
        values: 0 3600x22 stale
      - series: distlock_cluster_job_last_success_timestamp_seconds{group="lost-restarted", member="b", key="report", kind="cron"}
        values: _x25 0x3
    promql_expr_test:
      - expr: &staleJob >-
          time() - max by (namespace, group, key) (max_over_time(distlock_cluster_job_last_success_timestamp_seconds{key="report"}[7d]) > 0) > 26 * 3600
        eval_time: 27h
        exp_samples: []
      - expr: *staleJob
        eval_time: 28h
        exp_samples:
          - {labels: '{group="lost", key="report"}', value: 97200}
          - {labels: '{group="lost-restarted", key="report"}', value: 97200}

  - name: A job that is never due causes an alert, also if the leader changes. A paused one does not.
    interval: 1m
    input_series:
      - series: distlock_cluster_job_never_due{group="shop", member="shop-1", key="report", kind="cron"}
        values: 1+0x2 stale
      - series: distlock_cluster_job_never_due{group="shop", member="shop-2", key="report", kind="cron"}
        values: _x3 1+0x5
      - series: distlock_cluster_job_paused{group="shop", member="shop-2", key="report", kind="cron"}
        values: _x3 0+0x5
      - series: distlock_cluster_job_never_due{group="shop", member="shop-2", key="healthy", kind="cron"}
        values: 0+0x8
      - series: distlock_cluster_job_never_due{group="shop", member="shop-2", key="retired", kind="cron"}
        values: 1+0x8
      - series: distlock_cluster_job_paused{group="shop", member="shop-2", key="retired", kind="cron"}
        values: 1+0x8
    alert_rule_test:
      - {eval_time: 4m, alertname: DistlockJobNeverDue, exp_alerts: []}
      - eval_time: 5m
        alertname: DistlockJobNeverDue
        exp_alerts:
          - exp_labels: {severity: warning, group: shop, key: report}
            exp_annotations:
              summary: The job report in shop is never due.
              description: Its schedule never matches a date (30 February, for example). Correct the schedule.

  - name: A job that does not run causes an alert, also if the leader changes. A paused one does not.
    interval: 1m
    input_series:
      - series: distlock_cluster_job_running{group="shop", member="shop-1", key="report", kind="singleton"}
        values: 0+0x2 stale
      - series: distlock_cluster_job_running{group="shop", member="shop-2", key="report", kind="singleton"}
        values: _x3 0+0x5
      - series: distlock_cluster_job_paused{group="shop", member="shop-2", key="report", kind="singleton"}
        values: _x3 0+0x5
      - series: distlock_cluster_job_running{group="shop", member="shop-2", key="healthy", kind="singleton"}
        values: 1+0x8
      - series: distlock_cluster_job_running{group="shop", member="shop-2", key="retired", kind="singleton"}
        values: 0+0x8
      - series: distlock_cluster_job_paused{group="shop", member="shop-2", key="retired", kind="singleton"}
        values: 1+0x8
      - series: distlock_cluster_job_running{group="shop", member="shop-2", key="idle", kind="cron"}
        values: 0+0x8
    alert_rule_test:
      - {eval_time: 4m, alertname: DistlockJobStopped, exp_alerts: []}
      - eval_time: 5m
        alertname: DistlockJobStopped
        exp_alerts:
          - exp_labels: {severity: info, group: shop, key: report}
            exp_annotations:
              summary: The job report in shop is not running.
              description: Start a process that runs it. If the job was removed, pause it.

  - name: Two healthy namespaces with the same group are not two clusters.
    interval: 1m
    input_series:
      - series: distlock_leader{namespace="live", group="shop", member="shop-0"}
        values: 1x5
      - series: distlock_leader{namespace="test", group="shop", member="shop-0"}
        values: 1x5
    alert_rule_test:
      - {eval_time: 5m, alertname: DistlockTwoClusters, exp_alerts: []}

  - name: Each alert names its namespace, and a healthy namespace with the same names does not hide it.
    interval: 1m
    input_series:
      - series: distlock_leader{namespace="live", group="shop", member="shop-0"}
        values: 0x31
      - series: distlock_leader{namespace="test", group="shop", member="shop-0"}
        values: 1x31
      - series: distlock_info{namespace="live", group="shop", member="shop-0", role="voter"}
        values: 1x31
      - series: distlock_info{namespace="test", group="shop", member="shop-0", role="voter"}
        values: 1x31
      - series: distlock_cluster_voters{namespace="live", group="shop", member="shop-0"}
        values: 3x31
      - series: distlock_cluster_voters{namespace="test", group="shop", member="shop-0"}
        values: 3x31
      - series: distlock_cluster_voters_answering{namespace="live", group="shop", member="shop-0"}
        values: 2x31
      - series: distlock_cluster_voters_answering{namespace="test", group="shop", member="shop-0"}
        values: 3x31
      - series: distlock_lock_failures_total{namespace="live", group="shop", member="shop-0", reason="timeout"}
        values: 0+9x31
      - series: distlock_lock_failures_total{namespace="test", group="shop", member="shop-0", reason="timeout"}
        values: 0x31
      - series: distlock_locks_lost_total{namespace="live", group="shop", member="shop-0", reason="session"}
        values: 0+1x31
      - series: distlock_locks_lost_total{namespace="test", group="shop", member="shop-0", reason="session"}
        values: 0x31
      - series: distlock_raft_log_write_seconds_bucket{namespace="live", group="shop", member="shop-0", le="0.1"}
        values: 0+9x31
      - series: distlock_raft_log_write_seconds_bucket{namespace="test", group="shop", member="shop-0", le="0.1"}
        values: 0+1000x31
      - series: distlock_raft_log_write_seconds_bucket{namespace="live", group="shop", member="shop-0", le="0.3"}
        values: 0+10x31
      - series: distlock_raft_log_write_seconds_bucket{namespace="test", group="shop", member="shop-0", le="0.3"}
        values: 0+1000x31
      - series: distlock_raft_log_write_seconds_bucket{namespace="live", group="shop", member="shop-0", le="+Inf"}
        values: 0+10x31
      - series: distlock_raft_log_write_seconds_bucket{namespace="test", group="shop", member="shop-0", le="+Inf"}
        values: 0+1000x31
      - series: distlock_witness_failing{namespace="live", group="shop", member="shop-0"}
        values: 1x31
      - series: distlock_witness_failing{namespace="test", group="shop", member="shop-0"}
        values: 0x31
      - series: distlock_witness_lease_left_seconds{namespace="live", group="shop", member="shop-0"}
        values: 0x31
      - series: distlock_witness_lease_left_seconds{namespace="test", group="shop", member="shop-0"}
        values: 140x31
      - series: distlock_witness_timeout_seconds{namespace="live", group="shop", member="shop-0"}
        values: 180x31
      - series: distlock_witness_timeout_seconds{namespace="test", group="shop", member="shop-0"}
        values: 180x31
      - series: distlock_witness_in_use{namespace="live", group="shop", member="shop-0"}
        values: 0x31
      - series: distlock_witness_in_use{namespace="test", group="shop", member="shop-0"}
        values: 1x31
      - series: distlock_witness_takeovers_total{namespace="live", group="shop", member="shop-0"}
        values: 0x25 1x5
      - series: distlock_witness_takeovers_total{namespace="test", group="shop", member="shop-0"}
        values: 5x31
    promql_expr_test:
      - expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        eval_time: 31m
        exp_samples:
          - {labels: '{alertname="DistlockNoLeader", namespace="live"}', value: 1}
          - {labels: '{alertname="DistlockNoSpareVoter", namespace="live"}', value: 1}
          - {labels: '{alertname="DistlockRequestsTimeOut", namespace="live"}', value: 1}
          - {labels: '{alertname="DistlockLocksLost", namespace="live"}', value: 1}
          - {labels: '{alertname="DistlockSlowDisk", namespace="live"}', value: 1}
          - {labels: '{alertname="DistlockWitnessFails", namespace="live"}', value: 1}
          - {labels: '{alertname="DistlockWitnessLeaseEnds", namespace="live"}', value: 1}
          - {labels: '{alertname="DistlockWitnessUnused", namespace="live"}', value: 1}
          - {labels: '{alertname="DistlockTakeover", namespace="live"}', value: 1}
    alert_rule_test:
      - eval_time: 31m
        alertname: DistlockNoLeader
        exp_alerts:
          - exp_labels: {severity: critical, namespace: live, group: shop}
            exp_annotations:
              summary: No locks can be granted in live/shop, because it has no leader.
              description: Open the lock dashboard on any process. It shows whether voters are missing or the witness is failing, and what to do.

  - name: A job that is paused in one namespace still causes alerts in another.
    interval: 1m
    input_series:
      - series: distlock_cluster_job_paused{namespace="live", group="shop", member="shop-0", key="report", kind="cron"}
        values: 0x5
      - series: distlock_cluster_job_paused{namespace="test", group="shop", member="shop-0", key="report", kind="cron"}
        values: 1x5
      - series: distlock_cluster_job_failures{namespace="live", group="shop", member="shop-0", key="report", kind="cron"}
        values: 2x5
      - series: distlock_cluster_job_failures{namespace="test", group="shop", member="shop-0", key="report", kind="cron"}
        values: 2x5
      - series: distlock_cluster_job_tick_missed{namespace="live", group="shop", member="shop-0", key="report", kind="cron"}
        values: 1x5
      - series: distlock_cluster_job_tick_missed{namespace="test", group="shop", member="shop-0", key="report", kind="cron"}
        values: 1x5
      - series: distlock_cluster_job_never_due{namespace="live", group="shop", member="shop-0", key="report", kind="cron"}
        values: 1x5
      - series: distlock_cluster_job_never_due{namespace="test", group="shop", member="shop-0", key="report", kind="cron"}
        values: 1x5
      - series: distlock_cluster_job_paused{namespace="live", group="shop", member="shop-0", key="mailer", kind="singleton"}
        values: 0x5
      - series: distlock_cluster_job_paused{namespace="test", group="shop", member="shop-0", key="mailer", kind="singleton"}
        values: 1x5
      - series: distlock_cluster_job_running{namespace="live", group="shop", member="shop-0", key="mailer", kind="singleton"}
        values: 0x5
      - series: distlock_cluster_job_running{namespace="test", group="shop", member="shop-0", key="mailer", kind="singleton"}
        values: 0x5
    promql_expr_test:
      - expr: count by (alertname, namespace) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{alertname="DistlockJobFails", namespace="live"}', value: 1}
          - {labels: '{alertname="DistlockJobMissesTicks", namespace="live"}', value: 1}
          - {labels: '{alertname="DistlockJobNeverDue", namespace="live"}', value: 1}
          - {labels: '{alertname="DistlockJobStopped", namespace="live"}', value: 1}

  - name: A process that stays alone causes an alert, but not the first one of a cluster.
    interval: 15s
    input_series:
      - series: distlock_cluster_alone{group="shop", member="shop-1"}
        values: 1x8
      - series: distlock_cluster_alone{group="mail", member="mail-1"}
        values: 1 1 0x6
    alert_rule_test:
      - {eval_time: 45s, alertname: DistlockRunsAlone, exp_alerts: []}
      - eval_time: 1m
        alertname: DistlockRunsAlone
        exp_alerts:
          - exp_labels: {severity: critical, group: shop, member: shop-1}
            exp_annotations:
              summary: shop-1 in shop has no peers and is running alone. Another such process can hold the same lock.
              description: Set Peers, Discover or Witness, and check that DISTLOCK_PEERS is not empty. For a single process, bind to 127.0.0.1 and set Expect to 1.

  - name: A certificate near its end causes an alert, unless it is renewed at once.
    interval: 30s
    input_series:
      - series: distlock_certificate_expiring{group="shop", member="shop-1"}
        values: 1x6
      - series: distlock_certificate_expiring{group="shop", member="shop-2"}
        values: 1 1 1 0x3
    alert_rule_test:
      - {eval_time: 1m, alertname: DistlockCertificateExpires, exp_alerts: []}
      - eval_time: 2m
        alertname: DistlockCertificateExpires
        exp_alerts:
          - exp_labels: {severity: warning, group: shop, member: shop-1}
            exp_annotations:
              summary: A certificate on shop-1 in shop expires soon, or has expired.
              description: Renew it, and restart the process unless it reloads that certificate. The log says which one it is. A process with an expired certificate loses its locks and its vote.

  - name: A process that needs a restart causes an alert immediately, and only while it runs.
    interval: 30s
    input_series:
      - series: distlock_needs_restart{group="shop", member="shop-1"}
        values: 0 0 1 1
      - series: distlock_needs_restart{group="shop", member="shop-2"}
        values: 0x8
    alert_rule_test:
      - eval_time: 1m
        alertname: DistlockNeedsRestart
        exp_alerts:
          - exp_labels: {severity: warning, group: shop, member: shop-1}
            exp_annotations:
              summary: shop-1 in shop needs a restart, because its CAs or its address are out of date.
              description: The log says which. For an address, restart the process, unless a supervisor does so when /livez fails. For CAs, first see "Changing the CA" in the upgrade guide, because a restart fails with a bad certificate, and a rolling one stalls if the CA has a new key.
      - {eval_time: 4m, alertname: DistlockNeedsRestart, exp_alerts: []}

  - name: With pushed metrics, leaders that exit in turn are no split brain, and a dead leader does not count.
    interval: 1m
    input_series:
      - {series: 'distlock_leader{group="shop", member="shop-1"}', values: 1 1 1}
      - {series: 'distlock_leader{group="shop", member="shop-2"}', values: 0 0 0 1}
      - {series: 'distlock_leader{group="shop", member="shop-3"}', values: _ _ _ _ 1 1 1}
      - {series: 'distlock_leader{group="shop", member="shop-4"}', values: 0+0x12}
    promql_expr_test:
      - {eval_time: 7m, expr: 'count_over_time(ALERTS[7m])', exp_samples: []}
      - eval_time: 8m30s
        expr: count by (alertname, alertstate) (ALERTS)
        exp_samples: [{labels: '{alertname="DistlockNoLeader", alertstate="firing"}', value: 1}]

  - name: A process that cannot lock causes an alert. A start, an exit and an outage of all do not.
    interval: 1m
    input_series:
      - {series: 'distlock_leader{group="shop", member="shop-1"}', values: 1+0x9}
      - {series: 'distlock_ready{group="shop", member="cut-off"}', values: 0+0x9}
      - {series: 'distlock_ready{group="shop", member="starts"}', values: 0 1+0x8}
      - {series: 'distlock_ready{group="shop", member="exits"}', values: '0'}
      - {series: 'distlock_leader{group="mail", member="mail-1"}', values: 0+0x9}
      - {series: 'distlock_ready{group="mail", member="mail-1"}', values: 0+0x9}
    alert_rule_test:
      - {eval_time: 2m45s, alertname: DistlockCannotLock, exp_alerts: []}
      - eval_time: 3m
        alertname: DistlockCannotLock
        exp_alerts:
          - exp_labels: {severity: critical, group: shop, member: cut-off}
            exp_annotations:
              summary: cut-off in shop cannot acquire locks, although there is a leader.
              description: Open the lock dashboard on that process to see what it is waiting for.

  - name: Requests that keep failing cause an alert. An election does not.
    interval: 1m
    input_series:
      - {series: 'distlock_lock_failures_total{group="shop", member="shop-1", reason="no_quorum"}', values: 0+90x9}
      - {series: 'distlock_lock_failures_total{group="mail", member="mail-1", reason="no_quorum"}', values: 0 50 90+0x7}
    alert_rule_test:
      - eval_time: 6m
        alertname: DistlockRequestsFail
        exp_alerts:
          - exp_labels: {severity: warning, group: shop, reason: no_quorum}
            exp_annotations:
              summary: 'Lock requests in shop keep failing: no_quorum.'
              description: Check the errors in the application log for the cause.

  - name: Failures need the thresholds of the dashboard, and the polls of an election are none.
    interval: 1m
    input_series:
      - {series: 'distlock_lock_failures_total{group="few", member="a", reason="timeout"}', values: 0+4x15}
      - {series: 'distlock_lock_failures_total{group="few", member="a", reason="limit"}', values: 0+4x15}
      - {series: 'distlock_lock_wait_seconds_count{group="few", member="a"}', values: 0+4x15}
      - {series: 'distlock_lock_failures_total{group="rare", member="a", reason="timeout"}', values: 0+6x15}
      - {series: 'distlock_lock_failures_total{group="rare", member="a", reason="limit"}', values: 0+6x15}
      - {series: 'distlock_lock_wait_seconds_count{group="rare", member="a"}', values: 0+700x15}
      - {series: 'distlock_lock_failures_total{group="shop", member="a", reason="timeout"}', values: 0+6x15}
      - {series: 'distlock_lock_failures_total{group="shop", member="a", reason="limit"}', values: 0+6x15}
      - {series: 'distlock_lock_wait_seconds_count{group="shop", member="a"}', values: 0+500x15}
      - {series: 'distlock_lock_failures_total{group="election", member="a", reason="timeout"}', values: 0+60x15}
      - {series: 'distlock_cluster_verdict{group="election", member="a"}', values: 0x15}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 15m
        exp_samples:
          - {labels: '{alertname="DistlockRequestsTimeOut", group="shop"}', value: 1}
          - {labels: '{alertname="DistlockRequestsFail", group="shop"}', value: 1}

  - name: A dashboard that stays red or amber causes an alert, also through a change of the leader.
    interval: 1m
    input_series:
      - {series: 'distlock_cluster_verdict{group="green", member="a"}', values: 0x6}
      - {series: 'distlock_cluster_verdict{group="briefly", member="a"}', values: 0 0 0 0 2 2 1}
      - {series: 'distlock_cluster_verdict{group="amber", member="a"}', values: 1x6}
      - {series: 'distlock_cluster_verdict{group="red", member="a"}', values: 2x4 stale}
      - {series: 'distlock_cluster_verdict{group="red", member="b"}', values: _x5 2 2}
    promql_expr_test:
      - expr: count by (alertname, group) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="DistlockDashboardNotGreen", group="amber"}', value: 1}
          - {labels: '{alertname="DistlockDashboardNotGreen", group="red"}', value: 1}
          - {labels: '{alertname="DistlockDashboardRed", group="red"}', value: 1}
