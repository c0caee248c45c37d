# Three silos. The URL of Redis comes from a Secret:
#   kubectl create secret generic quark-redis --from-literal=url=redis://:PASSWORD@redis.example.org
#   kubectl apply -f kubernetes.yaml
# `kubectl port-forward quark-0 9464` and http://localhost:9464 show the cluster. Callers need to reach each pod and Redis, so they
# run in the same cluster, or in a network with routes to the pods.
apiVersion: v1
kind: Service
metadata:
  name: quark
  labels: {app: quark}
spec:
  clusterIP: None
  # Needed only if this Service is the gossip seed: gossip has to reach silos that are not ready.
  publishNotReadyAddresses: true
  selector: {app: quark}
  ports:
    - {name: silo, port: 4000}
    - {name: http, port: 9464}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: quark
spec:
  # Each silo that leaves hands its actors over. One at a time keeps them from moving twice.
  maxUnavailable: 1
  selector:
    matchLabels: {app: quark}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: quark
spec:
  replicas: 3
  serviceName: quark
  # Starts and replaces one silo after the other.
  podManagementPolicy: OrderedReady
  selector:
    matchLabels: {app: quark}
  template:
    metadata:
      labels: {app: quark}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9464"
    spec:
      # More than the 10 s for which a silo waits for its handlers and actors.
      terminationGracePeriodSeconds: 30
      securityContext: {runAsNonRoot: true, runAsUser: 65534}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app: quark}
      containers:
        - name: silo
          image: registry.example.org/quark-service:1
          ports:
            - {name: silo, containerPort: 4000}
            - {name: http, containerPort: 9464}
          env:
            - name: QUARK_SILO_ID
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - {name: QUARK_ADVERTISE, value: "$(POD_IP):4000"}
            - {name: QUARK_LISTEN, value: "0.0.0.0:4000"}
            - {name: QUARK_HTTP, value: "0.0.0.0:9464"}
            - name: QUARK_MEMBERSHIP
              valueFrom: {secretKeyRef: {name: quark-redis, key: url}}
            - name: QUARK_STORAGE
              valueFrom: {secretKeyRef: {name: quark-redis, key: url}}
            # More than half of the silos, so that none serves before it sees the others.
            - {name: QUARK_MIN_SILOS, value: "2"}
            # Without certificates, only pods that may call silos should reach their ports. If a Secret holds a
            # certificate for each pod, replace this with QUARK_TLS_AUTHORITY,
            # QUARK_TLS_CERTIFICATE=/certs/$(QUARK_SILO_ID).pem and QUARK_TLS_KEY.
            - {name: QUARK_ALLOW_PLAINTEXT, value: "true"}
          # A silo that is cut off recovers by itself, so only readiness depends on the cluster.
          readinessProbe:
            httpGet: {path: /readyz, port: http}
            periodSeconds: 2
          livenessProbe:
            httpGet: {path: /livez, port: http}
            failureThreshold: 6
          resources:
            # No CPU limit, because a throttled silo answers probes late.
            requests: {cpu: 500m, memory: 256Mi}
            limits: {memory: 1Gi}
