# Redis, Temporal, Prometheus and Grafana for workers on this machine, with Docker Compose 2.23.1 or
# newer (older ones refuse the "content" of configs):
#
#   export REDIS_PASSWORD=$(openssl rand -hex 24)
#   docker compose -f deploy/compose.yaml up --wait
#   REDIS_URL=redis://worker@localhost:6379 go run .
#
# Prometheus scrapes plugin.Handler() on port 9090 of this machine. On Linux let it listen on
# ":9090": containers do not reach localhost.
# Not for production: Temporal keeps everything in memory, and Grafana asks for no login.
services:
  redis:
    image: redis:8
    environment:
      REDISCLI_AUTH: "${REDIS_PASSWORD:-}"
    # Enables the user worker with that password.
    entrypoint:
      - sh
      - -ec
      - |
        : "$${REDISCLI_AUTH:?set REDIS_PASSWORD, as the top of deploy/compose.yaml shows}"
        hash=$$(printf %s "$$REDISCLI_AUTH" | sha256sum | cut -d ' ' -f 1)
        sed "s/^user worker off /user worker on #$$hash /" /etc/users.acl > /tmp/users.acl
        exec docker-entrypoint.sh redis-server /etc/redis.conf --aclfile /tmp/users.acl
    ports: ["127.0.0.1:6379:6379"]
    volumes:
      - redis:/data
      - ./redis/redis.conf:/etc/redis.conf:ro
      - ./redis/users.acl:/etc/users.acl:ro
    healthcheck: { test: redis-cli --user worker ping | grep PONG, interval: 5s }

  temporal:
    image: temporalio/temporal:latest
    # The settings of temporal/dynamicconfig.yaml.
    command: >
      server start-dev --ip 0.0.0.0 --dynamic-config-value history.transferProcessorMaxPollRPS=2000
      --dynamic-config-value system.enableActivityEagerExecution=true
    ports: ["127.0.0.1:7233:7233", "127.0.0.1:8233:8233"]

  prometheus:
    image: prom/prometheus:latest
    ports: ["127.0.0.1:9091:9090"]
    extra_hosts: ["host.docker.internal:host-gateway"]
    volumes: ["./prometheus/rules.yml:/etc/prometheus/rules.yml:ro"]
    configs: [{ source: prometheus, target: /etc/prometheus/prometheus.yml }]

  grafana:
    image: grafana/grafana:latest
    ports: ["127.0.0.1:3000:3000"]
    environment: { GF_AUTH_ANONYMOUS_ENABLED: "true", GF_AUTH_ANONYMOUS_ORG_ROLE: Admin }
    volumes: ["./grafana/dashboard.json:/dashboards/temporal-redis.json:ro"]
    configs:
      - { source: datasource, target: /etc/grafana/provisioning/datasources/prometheus.yaml }
      - { source: dashboards, target: /etc/grafana/provisioning/dashboards/files.yaml }

configs:
  prometheus:
    content: |
      global: { scrape_interval: 15s }
      rule_files: [rules.yml]
      scrape_configs:
        - job_name: workers
          static_configs: [{ targets: ["host.docker.internal:9090"] }]
  datasource:
    content: |
      apiVersion: 1
      datasources: [{ name: Prometheus, type: prometheus, url: "http://prometheus:9090", isDefault: true }]
  dashboards:
    content: |
      apiVersion: 1
      providers: [{ name: files, type: file, options: { path: /dashboards } }]

volumes:
  redis:
