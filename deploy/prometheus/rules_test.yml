# promtool test rules rules_test.yml
# The job "ill" has each fault, and "well" is close to it: each alert fires for the one
# and not for the other.
rule_files: [rules.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      # Unavailable for longer than a minute, and for less.
      - { series: 'redis_health_state{job="ill",client="configs",state="down"}', values: "0x25 1x5" }
      - { series: 'redis_health_state{job="well",client="configs",state="down"}', values: "0x29 1" }
      # Outages that a process saw: six, and three and two in two processes.
      - { series: 'redis_outages_total{job="ill",client="configs",reason="timeout",instance="a"}', values: "0x10 1+1x5 6x15" }
      - { series: 'redis_outages_total{job="well",client="configs",reason="timeout",instance="a"}', values: "0x10 1+1x2 3x18" }
      - { series: 'redis_outages_total{job="well",client="configs",reason="timeout",instance="b"}', values: "0x10 1+1x1 2x19" }
      # 69 and 71 of 100 reads; near misses are no misses. "idle" has no hit in few reads.
      - { series: 'redis_cache_hits{job="ill",cache="redis"}', values: "0+69x30" }
      - { series: 'redis_cache_misses{job="ill",cache="redis"}', values: "0+31x30" }
      - { series: 'redis_cache_hits{job="well",cache="near"}', values: "0+31x30" }
      - { series: 'redis_cache_misses{job="well",cache="near"}', values: "0+69x30" }
      - { series: 'redis_cache_hits{job="well",cache="redis"}', values: "0+40x30" }
      - { series: 'redis_cache_misses{job="well",cache="redis"}', values: "0+29x30" }
      - { series: 'redis_cache_hits{job="idle",cache="redis"}', values: "0x30" }
      - { series: 'redis_cache_misses{job="idle",cache="redis"}', values: "0+1x30" }
      # 11 and 9 of 100 attempts.
      - { series: 'redis_lock_acquire_total{job="ill",outcome="acquired"}', values: "0+89x30" }
      - { series: 'redis_lock_acquire_total{job="ill",outcome="contended"}', values: "0+11x30" }
      - { series: 'redis_lock_acquire_total{job="well",outcome="acquired"}', values: "0+91x30" }
      - { series: 'redis_lock_acquire_total{job="well",outcome="contended"}', values: "0+9x30" }
      # A lease that Redis lost, and those that ended by the holder's own deadline.
      - { series: 'redis_lock_lost_total{job="ill",reason="gone"}', values: "0x25 1x5" }
      - { series: 'redis_lock_lost_total{job="well",reason="deadline"}', values: "0+1x30" }
      # 2 and 1 of 100 events later than 200 ms.
      - { series: 'redis_pubsub_latency_seconds_bucket{job="ill",le="0.2"}', values: "0+98x30" }
      - { series: 'redis_pubsub_latency_seconds_bucket{job="ill",le="0.5"}', values: "0+100x30" }
      - { series: 'redis_pubsub_latency_seconds_bucket{job="ill",le="+Inf"}', values: "0+100x30" }
      - { series: 'redis_pubsub_latency_seconds_bucket{job="well",le="0.2"}', values: "0+99x30" }
      - { series: 'redis_pubsub_latency_seconds_bucket{job="well",le="0.5"}', values: "0+100x30" }
      - { series: 'redis_pubsub_latency_seconds_bucket{job="well",le="+Inf"}', values: "0+100x30" }
      # One now, and one longer ago than ten minutes.
      - { series: 'redis_publish_dropped_total{job="ill"}', values: "0x25 1x5" }
      - { series: 'redis_publish_dropped_total{job="well"}', values: "0x5 1x25" }
      - { series: 'redis_pool_timeouts_total{job="ill",client="locks"}', values: "0x27 1x3" }
      - { series: 'redis_pool_timeouts_total{job="well",client="locks"}', values: "0x5 1x25" }
      # GET takes up to 200 ms; waits of BZPOPMIN and time-outs do not count.
      - { series: 'redis_operation_duration_seconds_bucket{job="ill",op="get",outcome="ok",le="0.1"}', values: "0+98x30" }
      - { series: 'redis_operation_duration_seconds_bucket{job="ill",op="get",outcome="ok",le="0.2"}', values: "0+100x30" }
      - { series: 'redis_operation_duration_seconds_bucket{job="ill",op="get",outcome="ok",le="+Inf"}', values: "0+100x30" }
      - { series: 'redis_operation_duration_seconds_bucket{job="well",op="bzpopmin",outcome="ok",le="0.1"}', values: "0x30" }
      - { series: 'redis_operation_duration_seconds_bucket{job="well",op="bzpopmin",outcome="ok",le="1"}', values: "0+100x30" }
      - { series: 'redis_operation_duration_seconds_bucket{job="well",op="bzpopmin",outcome="ok",le="+Inf"}', values: "0+100x30" }
      - { series: 'redis_operation_duration_seconds_bucket{job="well",op="get",outcome="unavailable",le="0.1"}', values: "0x30" }
      - { series: 'redis_operation_duration_seconds_bucket{job="well",op="get",outcome="unavailable",le="5"}', values: "0+100x30" }
      - { series: 'redis_operation_duration_seconds_bucket{job="well",op="get",outcome="unavailable",le="+Inf"}', values: "0+100x30" }
      - { series: 'redis_evicting_servers{job="ill",client="configs"}', values: "1x30" }
      - { series: 'redis_evicting_servers{job="well",client="configs"}', values: "0x30" }
    promql_expr_test:
      - eval_time: 30m
        expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="TemporalRedisAway", job="ill"}', value: 1 }
          - { labels: '{alertname="TemporalRedisUnstable", job="ill"}', value: 1 }
          - { labels: '{alertname="TemporalRedisCacheMisses", job="ill"}', value: 1 }
          - { labels: '{alertname="TemporalRedisLockContention", job="ill"}', value: 1 }
          - { labels: '{alertname="TemporalRedisLeasesLost", job="ill"}', value: 1 }
          - { labels: '{alertname="TemporalRedisStatusLatency", job="ill"}', value: 1 }
          - { labels: '{alertname="TemporalRedisEventsDropped", job="ill"}', value: 1 }
          - { labels: '{alertname="TemporalRedisPoolExhausted", job="ill"}', value: 1 }
          - { labels: '{alertname="TemporalRedisSlow", job="ill"}', value: 1 }
          - { labels: '{alertname="TemporalRedisEvicts", job="ill"}', value: 1 }

  - interval: 1m
    input_series:
      # 11 and 9 of 100 activities wait for over 30 s. "ill-3" has the label as Prometheus 3 stores it.
      - { series: 'redis_activity_lock_wait_seconds_bucket{job="ill",le="30"}', values: "0+89x30" }
      - { series: 'redis_activity_lock_wait_seconds_bucket{job="ill",le="+Inf"}', values: "0+100x30" }
      - { series: 'redis_activity_lock_wait_seconds_bucket{job="ill-3",le="30.0"}', values: "0+89x30" }
      - { series: 'redis_activity_lock_wait_seconds_bucket{job="ill-3",le="+Inf"}', values: "0+100x30" }
      - { series: 'redis_activity_lock_wait_seconds_bucket{job="well",le="30"}', values: "0+91x30" }
      - { series: 'redis_activity_lock_wait_seconds_bucket{job="well",le="+Inf"}', values: "0+100x30" }
      # Both requeue waiters, but no waiter of "stuck" ever gets its lock.
      - { series: 'redis_activity_retries_total{job="stuck",type="LockContended"}', values: "0+1x30" }
      - { series: 'redis_lock_contention_total{job="stuck"}', values: "0+1x30" }
      - { series: 'redis_activity_retries_total{job="well",type="LockContended"}', values: "0+1x30" }
      - { series: 'redis_lock_contention_total{job="well"}', values: "0+1x30" }
      # Workers without subscribers: 2 and 1 of 100 events later than 200 ms.
      - { series: 'redis_publish_latency_seconds_bucket{job="ill",le="0.2"}', values: "0+98x30" }
      - { series: 'redis_publish_latency_seconds_bucket{job="ill",le="0.5"}', values: "0+100x30" }
      - { series: 'redis_publish_latency_seconds_bucket{job="ill",le="+Inf"}', values: "0+100x30" }
      - { series: 'redis_publish_latency_seconds_bucket{job="well",le="0.2"}', values: "0+99x30" }
      - { series: 'redis_publish_latency_seconds_bucket{job="well",le="0.5"}', values: "0+100x30" }
      - { series: 'redis_publish_latency_seconds_bucket{job="well",le="+Inf"}', values: "0+100x30" }
    promql_expr_test:
      - eval_time: 30m
        expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="TemporalRedisLockContention", job="ill"}', value: 1 }
          - { labels: '{alertname="TemporalRedisLockContention", job="ill-3"}', value: 1 }
          - { labels: '{alertname="TemporalRedisLockContention", job="stuck"}', value: 1 }
          - { labels: '{alertname="TemporalRedisStatusLatency", job="ill"}', value: 1 }

  - interval: 1m
    input_series:
      # A pause that outlasts the deploy of a new worker.
      - { series: 'redis_queue_limit_paused_seconds_total{job="ill",task_queue="q",reason="operator",instance="a"}', values: "0+60x30 stale" }
      - { series: 'redis_queue_limit_paused_seconds_total{job="ill",task_queue="q",reason="operator",instance="b"}', values: "_x31 0+60x40" }
      # A pause of 50 minutes, and a budget that is always used up.
      - { series: 'redis_queue_limit_paused_seconds_total{job="well",task_queue="q",reason="operator"}', values: "0+60x50 3000x20" }
      - { series: 'redis_queue_limit_paused_seconds_total{job="well",task_queue="q",reason="budget"}', values: "0+60x70" }
    promql_expr_test:
      - eval_time: 55m
        expr: ALERTS{alertstate="firing"}
        exp_samples: []
      - eval_time: 65m
        expr: count by (alertname, job, task_queue) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="TemporalRedisLimitPaused", job="ill", task_queue="q"}', value: 1 }

  - interval: 1m
    input_series:
      # Holds of over an hour and of under an hour. The waiter of the first has just moved to another worker.
      - { series: 'redis_awaited_hold_age_seconds{job="ill",instance="a"}', values: "3400+60x8 0x2" }
      - { series: 'redis_awaited_hold_age_seconds{job="well",instance="a"}', values: "2900+60x10" }
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="TemporalRedisOldHold", job="ill"}', value: 1 }

  - interval: 1m
    input_series:
      # A debt of an hour, one of 20 s that is always there, and a queue without a budget.
      - { series: 'redis_queue_limit_debt_tokens{job="ill",task_queue="q"}', values: "24000-400x20" }
      - { series: 'redis_queue_limit_tokens_per_minute{job="ill",task_queue="q"}', values: "400x20" }
      - { series: 'redis_queue_limit_debt_tokens{job="well",task_queue="q"}', values: "130000x20" }
      - { series: 'redis_queue_limit_tokens_per_minute{job="well",task_queue="q"}', values: "400000x20" }
      - { series: 'redis_queue_limit_debt_tokens{job="well",task_queue="free"}', values: "0x20" }
      - { series: 'redis_queue_limit_tokens_per_minute{job="well",task_queue="free"}', values: "0x20" }
      # A backoff that outlasts the deploy of a new worker, and backoffs for half of the time.
      - { series: 'redis_queue_limit_paused_seconds_total{job="ill",task_queue="q",reason="backoff",instance="a"}', values: "0+60x14 stale" }
      - { series: 'redis_queue_limit_paused_seconds_total{job="ill",task_queue="q",reason="backoff",instance="b"}', values: "_x14 0+60x6" }
      - { series: 'redis_queue_limit_paused_seconds_total{job="well",task_queue="q",reason="backoff"}', values: "0+30x20" }
      # Workers that are gone with a backlog, and without one; a backlog with a new worker; one of a queue without a limit.
      - { series: 'redis_queue_limit_permits{job="ill",task_queue="llm-calls.eu"}', values: "20x10 stale" }
      - { series: 'approximate_backlog_count{taskqueue="llm_calls_eu",task_type="Activity",partition="0"}', values: "0x10 50x10" }
      - { series: 'redis_queue_limit_permits{job="well",task_queue="retired"}', values: "20x10 stale" }
      - { series: 'approximate_backlog_count{taskqueue="retired",task_type="Activity",partition="0"}', values: "0x20" }
      - { series: 'redis_queue_limit_permits{job="well",task_queue="busy",instance="a"}', values: "20x10 stale" }
      - { series: 'redis_queue_limit_permits{job="well",task_queue="busy",instance="b"}', values: "_x11 20x10" }
      - { series: 'approximate_backlog_count{taskqueue="busy",task_type="Activity",partition="0"}', values: "50x20" }
      - { series: 'approximate_backlog_count{taskqueue="main",task_type="Activity",partition="0"}', values: "50x20" }
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname, job, taskqueue) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="TemporalRedisLimitInDebt", job="ill"}', value: 1 }
          - { labels: '{alertname="TemporalRedisLimitBacksOff", job="ill"}', value: 1 }
          - { labels: '{alertname="TemporalRedisBacklogWithoutWorkers", taskqueue="llm_calls_eu"}', value: 1 }

  - interval: 1m
    input_series:
      # A window that is probed once in five minutes; an outage that is over; rejections between successes.
      - { series: 'redis_provider_stalled_rejections_total{job="ill",host="api"}', values: "0x5 1x4 2x4 3x4" }
      - { series: 'redis_provider_stalled_rejections_total{job="well",host="over"}', values: "0 6 12x18" }
      - { series: 'redis_provider_stalled_rejections_total{job="well",host="busy"}', values: "0x20" }
      - { series: 'redis_provider_rejections_total{job="well",host="busy",status="429"}', values: "0+600x20" }
    promql_expr_test:
      - eval_time: 20m
        expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="TemporalRedisProviderAcceptsNothing", job="ill"}', value: 1 }

  - interval: 1m
    input_series:
      # Keys that only grow; events that are deleted at 90 %, with a burst; a Redis without a limit.
      - { series: 'redis_memory_used_ratio{job="ill"}', values: "0.85+0.01x10" }
      - { series: 'redis_memory_used_ratio{job="well",instance="a"}', values: "0.88 0.9x8 0.95" }
      - { series: 'redis_memory_used_ratio{job="well",instance="b"}', values: "0x10" }
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="TemporalRedisMemoryNearlyFull", job="ill"}', value: 1 }

  - interval: 1m
    input_series:
      # Both stay at 91 %. One deletes the log of a failure, and the other only those of successes.
      - { series: 'redis_memory_used_ratio{job="ill"}', values: "0.91x10" }
      - { series: 'redis_event_logs_lost_total{job="ill",state="failed"}', values: "0x5 1x4" }
      - { series: 'redis_memory_used_ratio{job="well"}', values: "0.91x10" }
      - { series: 'redis_event_logs_lost_total{job="well",state="failed"}', values: "0x10" }
      - { series: 'redis_event_logs_reclaimed_total{job="well",action="deleted"}', values: "0+100x10" }
    promql_expr_test:
      - eval_time: 10m
        expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        exp_samples:
          - { labels: '{alertname="TemporalRedisEventLogsLost", job="ill"}', value: 1 }

  - interval: 1m
    input_series:
      # One worker has another database, server or prefix. In the last job, only its second plugin differs.
      - { series: 'redis_locks_info{job="ill-database",instance="1",lock_addresses="r:6379",lock_database="0",key_prefix="a"}', values: "1x10" }
      - { series: 'redis_locks_info{job="ill-database",instance="2",lock_addresses="r:6379",lock_database="0",key_prefix="a"}', values: "1x10" }
      - { series: 'redis_locks_info{job="ill-database",instance="3",lock_addresses="r:6379",lock_database="1",key_prefix="a"}', values: "1x10" }
      - { series: 'redis_locks_info{job="ill-server",instance="1",lock_addresses="r:6379",lock_database="0",key_prefix="a"}', values: "1x10" }
      - { series: 'redis_locks_info{job="ill-server",instance="2",lock_addresses="s:6379",lock_database="0",key_prefix="a"}', values: "1x10" }
      - { series: 'redis_locks_info{job="ill-prefix",instance="1",lock_addresses="r:6379",lock_database="0",key_prefix="a"}', values: "1x10" }
      - { series: 'redis_locks_info{job="ill-prefix",instance="2",lock_addresses="r:6379",lock_database="0",key_prefix="b"}', values: "1x10" }
      - { series: 'redis_locks_info{job="ill-plugins",instance="1",lock_addresses="r:6379",lock_database="0",key_prefix="a"}', values: "1x10" }
      - { series: 'redis_locks_info{job="ill-plugins",instance="1",lock_addresses="r:6379",lock_database="0",key_prefix="b"}', values: "1x10" }
      - { series: 'redis_locks_info{job="ill-plugins",instance="2",lock_addresses="r:6379",lock_database="0",key_prefix="a"}', values: "1x10" }
      - { series: 'redis_locks_info{job="ill-plugins",instance="2",lock_addresses="r:6379",lock_database="1",key_prefix="b"}', values: "1x10" }
      # Two plugins with one location and labels of their own do not hide an odd worker.
      - { series: 'redis_locks_info{job="ill-labels",instance="1",lock_addresses="r:6379",lock_database="0",key_prefix="a",plugin="x"}', values: "1x10" }
      - { series: 'redis_locks_info{job="ill-labels",instance="1",lock_addresses="r:6379",lock_database="0",key_prefix="a",plugin="y"}', values: "1x10" }
      - { series: 'redis_locks_info{job="ill-labels",instance="2",lock_addresses="r:6379",lock_database="1",key_prefix="a",plugin="x"}', values: "1x10" }
      # Processes with two plugins, and one with only the first. A move to another server that overlaps for two minutes.
      - { series: 'redis_locks_info{job="well-plugins",instance="1",lock_addresses="r:6379",lock_database="0",key_prefix="a"}', values: "1x10" }
      - { series: 'redis_locks_info{job="well-plugins",instance="1",lock_addresses="r:6379",lock_database="0",key_prefix="b"}', values: "1x10" }
      - { series: 'redis_locks_info{job="well-plugins",instance="2",lock_addresses="r:6379",lock_database="0",key_prefix="a"}', values: "1x10" }
      - { series: 'redis_locks_info{job="well-plugins",instance="2",lock_addresses="r:6379",lock_database="0",key_prefix="b"}', values: "1x10" }
      - { series: 'redis_locks_info{job="well-plugins",instance="3",lock_addresses="r:6379",lock_database="0",key_prefix="a"}', values: "1x10" }
      - { series: 'redis_locks_info{job="well-move",instance="1",lock_addresses="r:6379",lock_database="0",key_prefix="a"}', values: "1x5 stale" }
      - { series: 'redis_locks_info{job="well-move",instance="2",lock_addresses="s:6379",lock_database="0",key_prefix="a"}', values: "_x4 1x6" }
    promql_expr_test:
      - eval_time: 10m
        expr: group by (job) (last_over_time(ALERTS{alertname="TemporalRedisLocksNotShared", alertstate="firing"}[10m]))
        exp_samples:
          - { labels: '{job="ill-database"}', value: 1 }
          - { labels: '{job="ill-server"}', value: 1 }
          - { labels: '{job="ill-prefix"}', value: 1 }
          - { labels: '{job="ill-plugins"}', value: 1 }
          - { labels: '{job="ill-labels"}', value: 1 }

  - interval: 1m
    input_series:
      # A master of a Cluster is dead. In "ill-flaps", some probes time out too. In "ill-plugins", a second plugin with a
      # healthy Redis shares the registry.
      - { series: 'redis_health_state{job="ill",instance="a",client="locks",state="degraded"}', values: "0 1x7" }
      - { series: 'redis_health_state{job="ill-flaps",instance="a",client="locks",state="degraded"}', values: "0 1 0 1 0 1 0 1 0" }
      - { series: 'redis_health_state{job="ill-flaps",instance="a",client="locks",state="down"}', values: "0 0 1 0 1 0 1 0 1" }
      - { series: 'redis_health_state{job="ill-plugins",instance="a",client="locks",state="degraded"}', values: "0 1x7" }
      - { series: 'redis_health_state{job="ill-plugins",instance="a",client="locks",state="up"}', values: "2 1x7" }
      # In a large fleet, some worker is degraded at any time. A slow failover ends after two minutes.
      - { series: 'redis_health_state{job="well",instance="a",client="locks",state="degraded"}', values: "0 1 0 1 0 1 0 1 0" }
      - { series: 'redis_health_state{job="well",instance="b",client="locks",state="degraded"}', values: "0 0 1 0 1 0 1 0 1" }
      - { series: 'redis_health_state{job="well-failover",instance="a",client="locks",state="degraded"}', values: "0 1 1 0x5" }
      # Denials for an activity, and for a queue limit. "well" has a brief denial, sporadic errors, and other requeues.
      - { series: 'redis_activity_retries_total{job="ill",type="RedisDenied"}', values: "0+1x8" }
      - { series: 'redis_activity_retries_total{job="ill-queue",type="RedisDenied"}', values: "0x8" }
      - { series: 'redis_lock_acquire_total{job="ill-queue",outcome="failed"}', values: "0+200x8" }
      - { series: 'redis_activity_retries_total{job="well",type="RedisDenied"}', values: "0 9x7" }
      - { series: 'redis_activity_retries_total{job="well",type="LockContended"}', values: "0+9x8" }
      - { series: 'redis_lock_acquire_total{job="well",outcome="failed"}', values: "0+4x8" }
    promql_expr_test:
      - eval_time: 8m
        expr: group by (alertname, job) (last_over_time(ALERTS{alertstate="firing"}[10m]))
        exp_samples:
          - { labels: '{alertname="TemporalRedisAway", job="ill"}', value: 1 }
          - { labels: '{alertname="TemporalRedisAway", job="ill-flaps"}', value: 1 }
          - { labels: '{alertname="TemporalRedisAway", job="ill-plugins"}', value: 1 }
          - { labels: '{alertname="TemporalRedisDenies", job="ill"}', value: 1 }
          - { labels: '{alertname="TemporalRedisDenies", job="ill-queue"}', value: 1 }

  - interval: 1m
    input_series:
      # One of several lock masters stops no work, so its alert has another text.
      - { series: 'redis_health_state{job="ill",instance="a",client="configs",state="down"}', values: "1x2" }
      - { series: 'redis_health_state{job="ill",instance="a",client="lock-2",state="down"}', values: "1x2" }
    alert_rule_test:
      - eval_time: 2m
        alertname: TemporalRedisAway
        exp_alerts:
          - exp_labels: { job: ill, client: configs, severity: critical }
            exp_annotations:
              summary: Redis (configs) or a part of it is unavailable for 1 processes of ill
              description: Activities that need it wait, and resume when it is back. The workers' log has the address and the reason.
              runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalredisaway
          - exp_labels: { job: ill, client: lock-2, severity: critical }
            exp_annotations:
              summary: Redis (lock-2) or a part of it is unavailable for 1 processes of ill
              description: Work continues while a majority of the lock masters is available. The workers' log has the address and the reason.
              runbook_url: https://github.com/compozy/temporal-redis/blob/main/docs/monitoring.md#temporalredisaway

  - interval: 1m
    input_series:
      # The last sweep was 9 hours ago, and 6. A process without a client has no interval.
      - { series: 'redis_sweep_age_seconds{job="ill"}', values: "32400+60x30" }
      - { series: 'redis_sweep_interval_seconds{job="ill"}', values: "21600x30" }
      - { series: 'redis_sweep_age_seconds{job="well",instance="a"}', values: "21600+60x30" }
      - { series: 'redis_sweep_interval_seconds{job="well",instance="a"}', values: "21600x30" }
      - { series: 'redis_sweep_age_seconds{job="well",instance="b"}', values: "0x30" }
      - { series: 'redis_sweep_interval_seconds{job="well",instance="b"}', values: "0x30" }
      # A failure now, one before a new worker's first scrape, and one longer ago than ten minutes.
      - { series: 'redis_activity_config_failures_total{job="ill",reason="not_found"}', values: "0x25 1x5" }
      - { series: 'redis_activity_config_failures_total{job="ill-new",reason="source_mismatch"}', values: "_x25 1x5" }
      - { series: 'redis_activity_config_failures_total{job="well",reason="not_found"}', values: "0x5 1x25" }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="TemporalRedisSweepOverdue", job="ill"}', value: 1 }
          - { labels: '{alertname="TemporalRedisConfigsMissing", job="ill"}', value: 1 }
          - { labels: '{alertname="TemporalRedisConfigsMissing", job="ill-new"}', value: 1 }

  # The cache's counters, whose names get the suffix _total on their way through OpenTelemetry.
  - interval: 1m
    input_series:
      # 69 and 71 of 100 reads; near misses are no misses.
      - { series: 'redis_cache_hits_total{job="ill",cache="redis"}', values: "0+69x30" }
      - { series: 'redis_cache_misses_total{job="ill",cache="redis"}', values: "0+31x30" }
      - { series: 'redis_cache_hits_total{job="well",cache="redis"}', values: "0+71x30" }
      - { series: 'redis_cache_misses_total{job="well",cache="redis"}', values: "0+29x30" }
      - { series: 'redis_cache_misses_total{job="well",cache="near"}', values: "0+100x30" }
      # Two processes with different names. Each alone has too few misses.
      - { series: 'redis_cache_hits{job="ill-mixed",instance="a",cache="redis"}', values: "0+1x30" }
      - { series: 'redis_cache_misses{job="ill-mixed",instance="a",cache="redis"}', values: "0+6x30" }
      - { series: 'redis_cache_hits_total{job="ill-mixed",instance="b",cache="redis"}', values: "0+1x30" }
      - { series: 'redis_cache_misses_total{job="ill-mixed",instance="b",cache="redis"}', values: "0+6x30" }
      # A process that has moved to OpenTelemetry within the window, and kept its labels.
      - { series: 'redis_cache_hits{job="ill-moved",cache="redis"}', values: "0+69x25" }
      - { series: 'redis_cache_misses{job="ill-moved",cache="redis"}', values: "0+31x25" }
      - { series: 'redis_cache_hits_total{job="ill-moved",cache="redis"}', values: "_x26 0+69x4" }
      - { series: 'redis_cache_misses_total{job="ill-moved",cache="redis"}', values: "_x26 0+31x4" }
      # A process that is scraped both ways. It would have over 100 misses if it counted twice.
      - { series: 'redis_cache_hits{job="well-twice",cache="redis"}', values: "0+1x30" }
      - { series: 'redis_cache_misses{job="well-twice",cache="redis"}', values: "0+6x30" }
      - { series: 'redis_cache_hits_total{job="well-twice",cache="redis"}', values: "0+1x30" }
      - { series: 'redis_cache_misses_total{job="well-twice",cache="redis"}', values: "0+6x30" }
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 30m
        exp_samples:
          - { labels: '{alertname="TemporalRedisCacheMisses", job="ill"}', value: 1 }
          - { labels: '{alertname="TemporalRedisCacheMisses", job="ill-mixed"}', value: 1 }
          - { labels: '{alertname="TemporalRedisCacheMisses", job="ill-moved"}', value: 1 }
