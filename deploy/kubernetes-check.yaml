# Checks the waiting jobs against a new image. It changes nothing. Set the image, and deploy only if this succeeds:
#   kubectl replace --force -f kubernetes-check.yaml
#   kubectl wait --for=condition=complete --timeout=10m job/quark-check && kubectl apply -f kubernetes.yaml
# `kubectl logs job/quark-check` says what it has found.
apiVersion: batch/v1
kind: Job
metadata:
  name: quark-check
spec:
  backoffLimit: 0
  template:
    spec:
      restartPolicy: Never
      securityContext: {runAsNonRoot: true, runAsUser: 65534}
      containers:
        - name: check
          image: registry.example.org/shop:2
          command: [quark, jobs, check, /shop.py]
          env:
            - name: QUARK_STORAGE
              valueFrom: {secretKeyRef: {name: quark-postgres, key: url}}
