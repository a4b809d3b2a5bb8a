# Prometheus alert rules for GoDistLock. See README.md in this directory.
#
# A cluster is known by its group and its Kubernetes namespace, so each "by" and "on" has both
# labels. The rules also work for series without a namespace.
#
# Prometheus keeps the last pushed value of a process that has exited for five minutes. So the rules
# for which that value would mislead count only series with a sample in the last 90 s. Scrape every
# process that may vote, because any of them can be the leader.
groups:
  - name: distlock
    rules:
      # A refused scrape exports nothing, so only "up" shows it. The three lines recognize a target by
      # the name of its job, by its own past, and by a cluster that has vanished from its job.
      - alert: DistlockScrapeFails
        expr: >-
          up{job=~".*distlock.*"} == 0
          or up == 0 and on (job, instance) present_over_time(distlock_info[7d])
          or up == 0 and on (namespace, job) (present_over_time(distlock_info[7d]) unless on (namespace, job, group) distlock_info)
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Prometheus cannot scrape {{ $labels.instance }} of job {{ $labels.job }}, so the other alerts miss that process.'
          description: Look up the error on the Targets page. After a 401 or 403, give Prometheus a password that Config.Operator accepts for /metrics. Otherwise check that the process runs and is reachable.

      - alert: DistlockNoLeader
        expr: sum by (namespace, group) (distlock_leader and present_over_time(distlock_leader[90s])) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: 'No locks can be granted in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.group }}, because it has no leader.'
          description: Open the lock dashboard on any process. It shows whether voters are missing or the witness is failing, and what to do.

      - alert: DistlockCannotLock
        expr: distlock_ready == 0 and present_over_time(distlock_ready[90s]) and on (namespace, group) distlock_leader == 1
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.member }} in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.group }} cannot acquire locks, although there is a leader.'
          description: Open the lock dashboard on that process to see what it is waiting for.

      # Each leader must have led for two minutes, because a rolling update has one leader after the other.
      - alert: DistlockTwoClusters
        expr: >-
          sum by (namespace, group) (
            min_over_time(distlock_leader[2m]) and distlock_leader offset 2m == 1 and present_over_time(distlock_leader[90s])
          ) > 1
        labels:
          severity: critical
        annotations:
          summary: '{{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.group }} has several leaders. Two processes may hold the same lock.'
          description: One cluster dissolves once the leaders can reach each other. Check the network, Peers and the secret, or stop one cluster. Give separate deployments their own Config.Group.

      # These two rules cover what only the dashboard sees, such as a stuck key.
      - alert: DistlockDashboardRed
        expr: max by (namespace, group) (distlock_cluster_verdict and present_over_time(distlock_cluster_verdict[90s])) == 2
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: 'The lock dashboard for {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.group }} is red: locks are unavailable or unsafe.'
          description: Open the lock dashboard to see the cause and what to do.

      - alert: DistlockDashboardNotGreen
        expr: max by (namespace, group) (distlock_cluster_verdict and present_over_time(distlock_cluster_verdict[90s])) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The lock dashboard for {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.group }} is amber: callers were affected, or usage is near a limit.'
          description: Open the lock dashboard to see the cause and what to do.

      # A service of one or two replicas is exempt if it has a witness and sets Expect to 1.
      - alert: DistlockNoSpareVoter
        expr: >-
          distlock_cluster_voters_answering <= floor(distlock_cluster_voters / 2) + 1 and distlock_cluster_voters > 1
          and present_over_time(distlock_cluster_voters[90s])
          unless distlock_cluster_voters_answering >= distlock_cluster_voters_expected
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'If one more voter in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.group }} fails, no locks can be granted.'
          description: Start the missing voter, or add a process that can vote.

      - alert: DistlockMemoryNearLimit
        expr: >-
          max by (namespace, group) (
            distlock_cluster_state_bytes / (distlock_cluster_max_state_bytes > 0)
            and present_over_time(distlock_cluster_state_bytes[90s])
          ) >= 0.8
        labels:
          severity: warning
        annotations:
          summary: 'Locks in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.group }} are near their memory limit, at which new locks fail.'
          description: Hold fewer locks, or raise the memory limit or MaxState on every process that can vote.

      # As on the dashboard, five calls a minute and 1% of all must fail. Only the dashboard can tell
      # the polls of an election from failures, so the rule is silent while that is green.
      - alert: DistlockRequestsTimeOut
        expr: >-
          sum by (namespace, group) (rate(distlock_lock_failures_total{reason="timeout"}[5m])) >= 5 / 60
          unless sum by (namespace, group) (rate(distlock_lock_failures_total{reason="timeout"}[5m])) * 100
            < on (namespace, group) group_left
              sum by (namespace, group) (rate(distlock_lock_failures_total[5m]))
              + sum by (namespace, group) (rate(distlock_lock_wait_seconds_count[5m]))
          unless on (namespace, group) max by (namespace, group) (max_over_time(distlock_cluster_verdict[5m])) == 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Lock requests in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.group }} keep timing out.'
          description: Open the lock dashboard. It shows the keys with waiters, and their holders.

      # An election fails requests for some seconds, which stay in the rate for less than five minutes.
      - alert: DistlockRequestsFail
        expr: >-
          sum by (namespace, group, reason) (rate(distlock_lock_failures_total{reason=~"no_quorum|limit|deadlock"}[3m])) >= 5 / 60
          unless sum by (namespace, group, reason) (rate(distlock_lock_failures_total{reason=~"no_quorum|limit|deadlock"}[3m])) * 100
            < on (namespace, group) group_left
              sum by (namespace, group) (rate(distlock_lock_failures_total[3m]))
              + sum by (namespace, group) (rate(distlock_lock_wait_seconds_count[3m]))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'Lock requests in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.group }} keep failing: {{ $labels.reason }}.'
          description: Check the errors in the application log for the cause.

      - alert: DistlockLocksLost
        expr: sum by (namespace, group) (increase(distlock_locks_lost_total{reason="session"}[10m])) > 0
        labels:
          severity: warning
        annotations:
          summary: 'A process in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.group }} lost its session and the locks that it held.'
          description: The process was paused or had no leader for most of SessionTTL. Search the logs for "session lost".

      - alert: DistlockSlowDisk
        expr: histogram_quantile(0.99, sum by (namespace, group, member, le) (rate(distlock_raft_log_write_seconds_bucket[5m]))) > 0.1
        for: 5m
        labels:
          severity: info
        annotations:
          summary: 'The disk on {{ $labels.member }} in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.group }} is slow.'
          description: More than 1% of its log writes take over 100 ms. Move DataDir to a faster or less busy disk.

      # A client without a leader also calls the witness. The role keeps it from causing alerts.
      - alert: DistlockWitnessFails
        expr: distlock_witness_failing == 1 and on (namespace, group, member) distlock_info{role="voter"}
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'The witness for {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.group }} is failing on {{ $labels.member }}.'
          description: Witness calls are failing on this process or its leader. The lock dashboard shows which, and how much of the lease is left.

      # This comes before the cluster pauses only if Prometheus scrapes and evaluates more often than
      # every 0.15 WitnessTimeout.
      - alert: DistlockWitnessLeaseEnds
        expr: >-
          max by (namespace, group) (distlock_witness_lease_left_seconds / distlock_witness_timeout_seconds) < 0.3
          and on (namespace, group) (distlock_witness_failing == 1 and on (namespace, group, member) distlock_info{role="voter"})
        labels:
          severity: critical
        annotations:
          summary: 'The witness for {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.group }} is failing, and the lease is running out. No locks are granted without it.'
          description: Open the lock dashboard, which shows the error. The cluster resumes when the witness recovers.

      - alert: DistlockWitnessUnused
        expr: max by (namespace, group) (distlock_witness_in_use and on (namespace, group, member) distlock_info{role="voter"}) == 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: '{{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.group }} is not using its witness, so it cannot recover automatically from losing quorum.'
          description: Open the lock dashboard. It shows the processes that lack Config.Witness, or the error.

      - alert: DistlockWitnessNearlyFull
        expr: max by (namespace, group) (distlock_cluster_pages_used_ratio) > 0.8
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: 'The witness for {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.group }} is over 80% full. Once it is full, long detached locks and cooldowns fail with ErrLimit.'
          description: On Kubernetes, add more pages to the Role. Otherwise hold fewer such locks, shorten their values, or set a DataDir.

      # increase() would miss a takeover, because new processes export new series.
      - alert: DistlockTakeover
        expr: max by (namespace, group) (distlock_witness_takeovers_total) > min by (namespace, group) (min_over_time(distlock_witness_takeovers_total[10m]))
        labels:
          severity: warning
        annotations:
          summary: '{{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.group }} lost quorum and all ordinary locks, and a new cluster took over.'
          description: Find out why most voters failed at the same time. Set Config.Zone, and run processes on more machines.

      # max drops the label member, so that a change of leader does not restart the time of an alert.
      # The rules read the state of a job, because increase() would miss a count in a new process.
      - alert: DistlockJobFails
        expr: max by (namespace, group, key) (distlock_cluster_job_failures) > 0 unless on (namespace, group, key) distlock_cluster_job_paused == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The job {{ $labels.key }} in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.group }} is failing.'
          description: Open the lock dashboard. It shows where the job last ran and why it failed.

      - alert: DistlockJobMissesTicks
        expr: max by (namespace, group, key) (distlock_cluster_job_tick_missed) == 1 unless on (namespace, group, key) distlock_cluster_job_paused == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The job {{ $labels.key }} in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.group }} is missing ticks.'
          description: A run is taking too long, the cluster had no leader, or no process calls RunCron. The next run that skips no tick clears this alert, so you can trigger one. If the job was removed, pause it.

      - alert: DistlockJobNeverDue
        expr: max by (namespace, group, key) (distlock_cluster_job_never_due) == 1 unless on (namespace, group, key) distlock_cluster_job_paused == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: 'The job {{ $labels.key }} in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.group }} is never due.'
          description: Its schedule never matches a date (30 February, for example). Correct the schedule.

      # A job may have been removed on purpose. Raise the severity if your jobs must always run.
      - alert: DistlockJobStopped
        expr: max by (namespace, group, key) (distlock_cluster_job_running{kind!="cron"}) == 0 unless on (namespace, group, key) distlock_cluster_job_paused == 1
        for: 5m
        labels:
          severity: info
        annotations:
          summary: 'The job {{ $labels.key }} in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.group }} is not running.'
          description: Start a process that runs it. If the job was removed, pause it.

      - alert: DistlockRunsAlone
        expr: distlock_cluster_alone == 1
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: '{{ $labels.member }} in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.group }} has no peers and is running alone. Another such process can hold the same lock.'
          description: Set Peers, Discover or Witness, and check that DISTLOCK_PEERS is not empty. For a single process, bind to 127.0.0.1 and set Expect to 1.

      - alert: DistlockCertificateExpires
        expr: distlock_certificate_expiring == 1
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: 'A certificate on {{ $labels.member }} in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.group }} expires soon, or has expired.'
          description: Renew it, and restart the process unless it reloads that certificate. The log says which one it is. A process with an expired certificate loses its locks and its vote.

      - alert: DistlockNeedsRestart
        expr: distlock_needs_restart == 1 and present_over_time(distlock_needs_restart[90s])
        labels:
          severity: warning
        annotations:
          summary: '{{ $labels.member }} in {{ with $labels.namespace }}{{ . }}/{{ end }}{{ $labels.group }} needs a restart, because its CAs or its address are out of date.'
          description: The log says which. For an address, restart the process, unless a supervisor does so when /livez fails. For CAs, first see "Changing the CA" in the upgrade guide, because a restart fails with a bad certificate, and a rolling one stalls if the CA has a new key.
