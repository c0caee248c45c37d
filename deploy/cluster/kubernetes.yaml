# Three silos. The URL of PostgreSQL comes from a Secret:
#   kubectl create secret generic quark-postgres --from-literal=url='postgresql://USER:PASSWORD@db.example.org/DATABASE?sslmode=verify-full'
#   kubectl apply -f kubernetes.yaml
# `kubectl port-forward quark-0 9464` and http://localhost:9464 show the cluster. Callers need to reach each pod and PostgreSQL, so they
# run in the same cluster, with the label quark-client: "true".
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
# Without certificates, whoever reaches the port of a silo may call every actor. This needs a network plugin that enforces it.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: quark
spec:
  podSelector:
    matchLabels: {app: quark}
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {app: quark}
        - podSelector:
            matchLabels: {quark-client: "true"}
      ports: [{port: silo}]
    # The namespace of Prometheus.
    - from:
        - namespaceSelector:
            matchLabels: {kubernetes.io/metadata.name: monitoring}
      ports: [{port: http}]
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
  # An update stops at a pod that does not stay ready, such as one that the others cannot reach.
  minReadySeconds: 10
  selector:
    matchLabels: {app: quark}
  template:
    metadata:
      labels: {app: quark}
      annotations:
        prometheus.io/scrape: "true"
        prometheus.io/port: "9464"
    spec:
      # At least your longest task or step, and 15 s. A silo without running work stops at once.
      terminationGracePeriodSeconds: 3600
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
            # These fit IPv4 and IPv6. If the nodes' kernel lacks IPv6, write 0.0.0.0 for [::].
            - {name: QUARK_ADVERTISE, value: "[$(POD_IP)]:4000"}
            - {name: QUARK_LISTEN, value: "[::]:4000"}
            - {name: QUARK_HTTP, value: "[::]:9464"}
            - name: QUARK_MEMBERSHIP
              valueFrom: {secretKeyRef: {name: quark-postgres, key: url}}
            - name: QUARK_STORAGE
              valueFrom: {secretKeyRef: {name: quark-postgres, key: url}}
            # More than half of the silos, so that none serves before it sees the others.
            - {name: QUARK_MIN_SILOS, value: "2"}
            # If a Secret holds a certificate for each pod, replace this with QUARK_TLS_AUTHORITY,
            # QUARK_TLS_CERTIFICATE=/certs/$(QUARK_SILO_ID).pem and QUARK_TLS_KEY.
            - {name: QUARK_ALLOW_PLAINTEXT, value: "true"}
          # The program has five minutes for its imports, before the liveness probe begins.
          startupProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 2
            failureThreshold: 150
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
