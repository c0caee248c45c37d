# Lets Prometheus find the pods of kubernetes.yaml and cluster/kubernetes.yaml. The alerts and the dashboard name workers by the label
# `instance`, which is the id of the worker here. For workers with fixed addresses, replace the last two keys with
#   static_configs:
#     - {targets: ["10.0.0.1:9464"], labels: {instance: web-1}}
#     - {targets: ["10.0.0.2:9464"], labels: {instance: web-2}}
rule_files: [alerts.yaml]
scrape_configs:
  - job_name: quark
    kubernetes_sd_configs:
      - role: pod
    relabel_configs:
      - source_labels: [__meta_kubernetes_pod_label_app, __meta_kubernetes_pod_container_port_name]
        regex: quark(-worker)?;http
        action: keep
      - source_labels: [__meta_kubernetes_pod_name]
        target_label: instance
