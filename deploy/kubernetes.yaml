# Three workers. They need no Service, because nothing calls them. The URL of PostgreSQL comes from a Secret:
#   kubectl create secret generic quark-postgres --from-literal=url='postgresql://USER:PASSWORD@db.example.org/DATABASE?sslmode=verify-full'
#   kubectl apply -f kubernetes.yaml
#   kubectl exec deploy/quark-worker -- quark status
# Run kubernetes-check.yaml before each deploy. For a release of Quark with a new format of the store, scale to 0 first:
# docs/operating/production.md has the steps under "Updating Quark".
apiVersion: apps/v1
kind: Deployment
metadata:
  name: quark-worker
spec:
  replicas: 3
  # An update stops at a pod that does not stay ready, and the old ones go on working.
  minReadySeconds: 10
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels: {app: quark-worker}
  template:
    metadata:
      labels: {app: quark-worker}
    spec:
      # At least your longest task or step, and 15 s. An idle worker stops at once.
      terminationGracePeriodSeconds: 3600
      securityContext: {runAsNonRoot: true, runAsUser: 65534}
      containers:
        - name: worker
          image: registry.example.org/shop:1
          command: [quark, run, /shop.py]
          # Only the probes and Prometheus use it.
          ports:
            - {name: http, containerPort: 9464}
          env:
            - name: QUARK_STORAGE
              valueFrom: {secretKeyRef: {name: quark-postgres, key: url}}
            - name: QUARK_SILO_ID
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            # This fits IPv4 and IPv6. If the nodes' kernel lacks IPv6, write 0.0.0.0 for [::].
            - {name: QUARK_HTTP, value: "[::]:9464"}
          # The program has five minutes for its imports, before the liveness probe begins.
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 2
            failureThreshold: 150
          # A worker that has lost its database recovers by itself, so only readiness depends on that.
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
          livenessProbe:
            httpGet: {path: /livez, port: http}
            failureThreshold: 6
          resources:
            # No CPU limit, because a throttled worker answers probes late.
            requests: {cpu: 500m, memory: 256Mi}
            limits: {memory: 1Gi}
