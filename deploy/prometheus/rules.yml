# Alerts on the metrics of temporal-redis, tested by rules_test.yml.
groups:
  - name: temporal-redis
    rules:
      # A Cluster with an unusable master is "degraded", and perhaps "down" now and then. But any connection is "degraded" for
      # a moment after a failed command, so that state counts only if the process was hardly ever "up" in three minutes.
      # A process that has been "degraded" since its start meets that condition immediately. The state also lasts if health
      # checks cannot connect, although the open connections still work.
      # The dashboard's panel "Redis" has the same condition.
      - alert: TemporalRedisAway
        expr: |
          sum by (job, client) (
            redis_health_state{state="down"}
            or
            redis_health_state{state="degraded"}
              and ignoring (state) sum without (state) (avg_over_time(redis_health_state{state=~"degraded|down"}[3m])) > 0.9
          ) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Redis ({{ $labels.client }}) or a part of it is unavailable for {{ $value }} processes of {{ $labels.job }}"
          description: >-
            {{ if match "^lock-" $labels.client }}Work continues while a majority of the lock masters is available.
            {{- else }}Activities that need it wait, and resume when it is back.{{ end }}
            The workers' log has the address and the reason.
          runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalredisaway

      # The connection stays "up" if Redis denies only some commands or keys. Activities are then requeued about once a minute.
      # A queue limit stops its polls, so nothing is requeued, but its requests for a permit fail several times a second.
      # So the rule misses denials that are over three minutes apart, denied keys of large payloads, and activities with Pause
      # or Pause.Retry off. If Pause.HoldFor exceeds two minutes, add the excess to each time: for 5 minutes, [6m] and "for: 7m".
      - alert: TemporalRedisDenies
        expr: |
          sum by (job) (
            rate(redis_activity_retries_total{type="RedisDenied"}[3m])
            or
            rate(redis_lock_acquire_total{outcome="failed"}[3m]) > 0.5
          ) > 0
        for: 4m
        labels: { severity: critical }
        annotations:
          summary: "Redis denies a command or key that {{ $labels.job }} needs"
          description: "The workers' log and temporal-redis doctor show which permission is missing."
          runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalredisdenies

      - alert: TemporalRedisUnstable
        expr: max by (job, client) (sum without (reason) (increase(redis_outages_total[1h]))) > 3.5 # not 3: increase() extrapolates
        labels: { severity: warning }
        annotations:
          summary: "Redis ({{ $labels.client }}) was unavailable {{ $value | printf \"%.0f\" }} times within an hour for a process of {{ $labels.job }}"
          description: "Check the network, the server's restarts and its failovers."
          runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalredisunstable

      # Misses of the near cache do not count: such a read goes to Redis, and counts there.
      # Fewer than 100 misses raise no alert, whatever their share.
      #
      # OpenTelemetry appends _total to the names of these two counters. One selector for both names would fail if a process
      # has both in the window, because rate() drops the name. With "or", such a process counts once.
      - alert: TemporalRedisCacheMisses
        expr: |
          sum by (job) (rate(redis_cache_hits[10m]) or rate(redis_cache_hits_total[10m]))
            / (
              sum by (job) (rate(redis_cache_hits[10m]) or rate(redis_cache_hits_total[10m]))
              + sum by (job) (rate(redis_cache_misses{cache!="near"}[10m]) or rate(redis_cache_misses_total{cache!="near"}[10m]))
            )
            < 0.7
          and
          sum by (job) (increase(redis_cache_misses{cache!="near"}[10m]) or increase(redis_cache_misses_total{cache!="near"}[10m]))
            > 100
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The caches of {{ $labels.job }} serve only {{ $value | humanizePercentage }} of its reads"
          description: "Save configs before their workflows start, raise their TTL, and check whether cached states are bypassed."
          runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalrediscachemisses

      # Only the first of a line asks Redis, so a long line shows in the waits of the activities. Attempts that time
      # out show a lock that nobody gets. Prometheus 3 stores the bucket "30" as "30.0".
      # If you expect long waits, replace 30 with another bucket: 60, 120, 300, 600, 1800 or 3600 seconds.
      - alert: TemporalRedisLockContention
        expr: |
          1 - sum by (job) (rate(redis_activity_lock_wait_seconds_bucket{le=~"30|30[.]0"}[10m]))
            / sum by (job) (rate(redis_activity_lock_wait_seconds_bucket{le="+Inf"}[10m]))
            > 0.1
          or
          sum by (job) (rate(redis_lock_acquire_total{outcome="contended"}[10m]))
            / sum by (job) (rate(redis_lock_acquire_total[10m]))
            > 0.1
          or
          sgn(sum by (job) (rate(redis_activity_retries_total{type="LockContended"}[10m])) > 0)
            and sum by (job) (rate(redis_lock_contention_total[10m])) > 0
            unless sum by (job) (rate(redis_activity_lock_wait_seconds_bucket{le="+Inf"}[10m])) > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "{{ $value | humanizePercentage }} of the waits of {{ $labels.job }} for locks and permits take over 30 s or time out"
          description: "Shorten critical activities, or give them narrower locks."
          runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalredislockcontention

      - alert: TemporalRedisLeasesLost
        expr: sum by (job, reason) (increase(redis_lock_lost_total{reason=~"expired|gone|suspended"}[10m])) > 0
        labels: { severity: critical }
        annotations:
          summary: "Activities of {{ $labels.job }} lost their lock while they ran ({{ $labels.reason }})"
          description: "Check that Redis keeps its data and that workers are not starved or suspended."
          runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalredisleaseslost

      # A process has a series for each location that its plugins use. So the workers disagree if the job has more
      # locations than any one of its processes.
      #
      # The rule compares addresses as they are configured. It also fires if workers list different hosts of one Cluster or
      # Sentinel deployment. If one job scrapes unrelated services, add the label that distinguishes them to each "by".
      # It misses different servers with one address, such as localhost, and the sentinels of your own go-redis client.
      - alert: TemporalRedisLocksNotShared
        expr: |
          count by (job) (count by (job, lock_addresses, lock_database, key_prefix) (redis_locks_info))
            > max by (job) (count by (job, instance) (count by (job, instance, lock_addresses, lock_database, key_prefix) (redis_locks_info)))
        for: 3m
        labels: { severity: critical }
        annotations:
          summary: "The workers of {{ $labels.job }} take their locks in {{ $value }} different places, so a lock can have several holders"
          description: "Compare the labels of redis_locks_info, and give all workers the same Redis, database, key prefix and lock masters."
          runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalredislocksnotshared

      - alert: TemporalRedisOldHold
        expr: max by (job) (max_over_time(redis_awaited_hold_age_seconds[5m])) > 3600
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} waits for a lock or permit that a workflow has held for {{ $value | humanizeDuration }}"
          description: "temporal-redis locks --temporal ADDRESS shows the workflow, and explains a deadlock. Otherwise look at what the workflow waits for."
          runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalredisoldhold

      # Any worker that counts the pause keeps the alert pending, so a deploy does not restart the hour.
      - alert: TemporalRedisLimitPaused
        expr: sum by (job, task_queue) (rate(redis_queue_limit_paused_seconds_total{reason="operator"}[5m])) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "An operator's pause has stopped the task queue {{ $labels.task_queue }} of {{ $labels.job }} for an hour"
          description: "temporal-redis limits shows who paused it, and temporal-redis limits resume ends the pause."
          runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalredislimitpaused

      # A batch that uses its whole budget is often in debt, but only for seconds. The value is in minutes.
      - alert: TemporalRedisLimitInDebt
        expr: max by (job, task_queue) (redis_queue_limit_debt_tokens / redis_queue_limit_tokens_per_minute) > 5
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The token budget stops the task queue {{ $labels.task_queue }} of {{ $labels.job }} for another {{ $value | printf \"%.0f\" }} minutes"
          description: "Correct the budget with temporal-redis limits set, or drop the debt with temporal-redis limits resume --clear."
          runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalredislimitindebt

      # A new worker has counted only a part of the window, so the window is short.
      - alert: TemporalRedisLimitBacksOff
        expr: avg_over_time(max by (job, task_queue) (rate(redis_queue_limit_paused_seconds_total{reason="backoff"}[2m]))[10m:1m]) > 0.8
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Backoffs have stopped the task queue {{ $labels.task_queue }} of {{ $labels.job }} for most of the last 10 minutes"
          description: "Look at the provider's 429s. temporal-redis limits resume --clear ends a backoff."
          runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalredislimitbacksoff

      # The metric counts only once an account has had nothing but rejections for three minutes. An exhausted window is
      # probed once in five minutes, so the range is longer than that.
      - alert: TemporalRedisProviderAcceptsNothing
        expr: sum by (job, host) (increase(redis_provider_stalled_rejections_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "An account of {{ $labels.job }} at {{ $labels.host }} has accepted no request for minutes"
          description: "temporal-redis limits shows the account, and the provider's code if it is out of credit."
          runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalredisprovideracceptsnothing

      # This needs the metrics of the Temporal server. A full or paused limit stops polls too, so it looks for the
      # workers' metrics instead of polls. Temporal's label has "_" for each character that is no letter or digit: the
      # inner label_replace does that for up to five, and the outer one removes the "_" that it has left over.
      - alert: TemporalRedisBacklogWithoutWorkers
        expr: |
          sum by (taskqueue) (approximate_backlog_count{task_type="Activity"}) > 0
          and on (taskqueue)
          label_replace(label_replace(
            max by (task_queue) (last_over_time(redis_queue_limit_permits[1d])) unless max by (task_queue) (redis_queue_limit_permits),
            "taskqueue", "${1}_${2}_${3}_${4}_${5}_${6}", "task_queue", `(\w*)\W?(\w*)\W?(\w*)\W?(\w*)\W?(\w*)\W?(\w*)`),
            "taskqueue", "$1", "taskqueue", "(.*?)_*")
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "{{ $value }} activities wait in the task queue {{ $labels.taskqueue }}, and all its workers are gone"
          description: "Start the workers of this queue limit. temporal-redis limits shows when the last one was seen."
          runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalredisbacklogwithoutworkers

      # Subscribers measure the whole way of an event, and workers its way to Redis.
      # With ShardedEvents, temporal-redis serve measures only while a visitor has a workflow open.
      - alert: TemporalRedisStatusLatency
        expr: |
          histogram_quantile(0.99, sum by (job, le) (rate(redis_pubsub_latency_seconds_bucket[5m]))) > 0.2
          or
          histogram_quantile(0.99, sum by (job, le) (rate(redis_publish_latency_seconds_bucket[5m]))) > 0.2
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "Status events from or to {{ $labels.job }} take {{ $value | humanizeDuration }} (p99)"
          description: "Check the load of Redis, the clocks of the workers, and events that wait in their buffers."
          runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalredisstatuslatency

      - alert: TemporalRedisEventsDropped
        expr: sum by (job) (increase(redis_publish_dropped_total[10m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} lost status events"
          description: "After an outage, raise Events.Buffer. Otherwise the workers' log shows why Redis rejected them."
          runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalrediseventsdropped

      - alert: TemporalRedisPoolExhausted
        expr: sum by (job, client) (increase(redis_pool_timeouts_total[5m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Operations of {{ $labels.job }} get no connection to Redis ({{ $labels.client }})"
          description: "Raise PoolSize, unless Redis is slow: then connections are in use for longer than they should be."
          runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalredispoolexhausted

      # BZPOPMIN is left out, because it is meant to block.
      - alert: TemporalRedisSlow
        expr: |
          histogram_quantile(0.99, sum by (job, op, le)
            (rate(redis_operation_duration_seconds_bucket{op!="bzpopmin",outcome="ok"}[5m]))) > 0.1
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.op }} takes {{ $value | humanizeDuration }} (p99) for {{ $labels.job }}"
          description: "Look at SLOWLOG, the CPU and the disk of Redis, and at the network to it."
          runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalredisslow

      - alert: TemporalRedisEvicts
        expr: max by (job, client) (redis_evicting_servers) > 0
        labels: { severity: critical }
        annotations:
          summary: "Redis ({{ $labels.client }}) evicts locks and configs of {{ $labels.job }} when its memory is full"
          description: "Set maxmemory-policy to noeviction, then restart the workers."
          runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalredisevicts

      # Status events alone stay at about 0.9.
      - alert: TemporalRedisMemoryNearlyFull
        expr: max by (job) (redis_memory_used_ratio) > 0.92
        for: 2m
        labels: { severity: critical }
        annotations:
          summary: "The Redis of {{ $labels.job }} uses {{ $value | humanizePercentage }} of its memory"
          description: "Dropping status events is not enough. temporal-redis doctor shows what takes the memory, and which option helps."
          runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalredismemorynearlyfull

      - alert: TemporalRedisEventLogsLost
        expr: sum by (job, state) (increase(redis_event_logs_lost_total[30m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "{{ $labels.job }} deletes the events of {{ $labels.state }} workflows to free memory in Redis"
          description: "Deleting the events of successful workflows is not enough. temporal-redis doctor shows what takes the memory, and which option helps."
          runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalrediseventlogslost

      # Data expires three intervals after the last sweep at the earliest. So with the defaults, this fires 9 hours before that.
      # Until the first sweep on an empty Redis, the age counts from about one interval.
      - alert: TemporalRedisSweepOverdue
        expr: max by (job) (redis_sweep_age_seconds / (redis_sweep_interval_seconds > 0)) > 1.5
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The configs, sessions and events of the waiting workflows of {{ $labels.job }} are not being extended, and will expire"
          description: "The workers' log has the reason. temporal-redis doctor checks that Temporal allows the listing of workflows."
          runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalredissweepoverdue

      # A new worker can count its first failure before its first scrape, which increase() would miss.
      - alert: TemporalRedisConfigsMissing
        expr: |
          sum by (job, reason) (
            increase(redis_activity_config_failures_total[10m]) > 0
            or
            (redis_activity_config_failures_total > 0 unless last_over_time(redis_activity_config_failures_total[1h] offset 10m))
          )
        labels: { severity: critical }
        annotations:
          summary: "Activities of {{ $labels.job }} fail because a config is gone ({{ $labels.reason }})"
          description: "The error of the failed activity names the config. Save it again, or correct the Source."
          runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalredisconfigsmissing
