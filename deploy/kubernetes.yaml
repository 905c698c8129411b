# A worker with probes. It serves plugin.Handler() on port 9090.
apiVersion: apps/v1
kind: Deployment
metadata: { name: worker }
spec:
  replicas: 2
  selector: { matchLabels: { app: worker } }
  template:
    metadata:
      labels: { app: worker }
      annotations: { prometheus.io/scrape: "true", prometheus.io/port: "9090" }
    spec:
      # More than 4 × WorkerStopTimeout + FlushTimeout: docs/deploying.md#probes-and-stopping
      terminationGracePeriodSeconds: 150
      containers:
        - name: worker
          image: example/worker:1
          ports: [{ name: operators, containerPort: 9090 }]
          env:
            - { name: TEMPORAL_ADDRESS, value: "temporal-frontend:7233" }
            - { name: REDIS_URL, value: "redis://worker@redis:6379" }
            - { name: REDIS_PASSWORD, valueFrom: { secretKeyRef: { name: redis, key: password } } }
          # Not /readyz: a restart during an outage loses status events.
          livenessProbe: { httpGet: { path: /healthz, port: operators } }
          readinessProbe: { httpGet: { path: /readyz, port: operators }, periodSeconds: 5 }
