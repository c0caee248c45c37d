# Alerting rules for Prometheus. docs/operating/runbook.md says how to respond to them. Replace `quark` in `job="quark"`
# with the job that scrapes the workers of one cluster, and the 3 in QuarkSilosMissing with their number.
groups:
  - name: quark
    rules:
      - alert: QuarkBacklogHigh
        expr: sum without (instance, job) (quark_jobs_backlog{job="quark"}) > 1000
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} jobs {{ if $labels.quark_limit }}wait at the limit {{ $labels.quark_limit }}{{ else }}of
            {{ $labels.quark_actor_type }} wait for a worker{{ end }}; `quark status` names their fairness keys"
      - alert: QuarkBacklogOld
        expr: max without (instance, job) (quark_jobs_backlog_age_seconds{job="quark"}) >= 300
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A job has waited for {{ $value | humanizeDuration }} {{ if $labels.quark_limit }}at the limit
            {{ $labels.quark_limit }}{{ else }}for a worker of {{ $labels.quark_actor_type }}{{ end }}; `quark status` tells why"
      - alert: QuarkSilosMissing
        expr: (count(quark_health{job="quark"} < 2) or vector(0)) < 3
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Only {{ $value }} silos serve
      - alert: QuarkSiloUnhealthy
        # 3 stands for a silo that does not answer.
        expr: (quark_health{job="quark"} or 3 - 3 * up{job="quark"}) > 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }}
            {{ if eq $value 3.0 }}does not answer{{ else if eq $value 2.0 }}is isolated{{ else }}is degraded{{ end }}"
      - alert: QuarkSiloSlow
        # Compares the silos that served more than ten requests to a method. Needs at least three silos.
        expr: >
          sum by (instance, rpc_method) (increase(rpc_server_call_duration_seconds_sum{job="quark", error_type=""}[5m]))
          / (sum by (instance, rpc_method) (increase(rpc_server_call_duration_seconds_count{job="quark", error_type=""}[5m])) > 10)
          > on (rpc_method) group_left () 0.005 + 3 * quantile by (rpc_method) (0.5,
          sum by (instance, rpc_method) (increase(rpc_server_call_duration_seconds_sum{job="quark", error_type=""}[5m]))
          / (sum by (instance, rpc_method) (increase(rpc_server_call_duration_seconds_count{job="quark", error_type=""}[5m])) > 10))
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.rpc_method }} takes {{ $value | humanizeDuration }} on {{ $labels.instance }}, over three times as long as on
            most silos; `quark top` tells if the silo is slow or an actor busy"
      - alert: QuarkActorsOwnedTwice
        expr: sum by (quark_actor_type) (quark_ring_share_ratio{job="quark"}) > 1.01
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Silos that do not see each other own the same actors of type {{ $labels.quark_actor_type }}
      - alert: QuarkRequestsFail
        # Refusals are answers. The other codes that are left out come with moves and stops.
        expr: >
          sum by (rpc_method) (rate(rpc_server_call_duration_seconds_count{job="quark", rpc_system_name="quark",
          error_type!~"|REFUSED|CANCELLED|NOT_OWNER|NOT_RUNNING"}[5m]))
          / sum by (rpc_method) (rate(rpc_server_call_duration_seconds_count{job="quark", rpc_system_name="quark"}[5m])) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the requests to {{ $labels.rpc_method }} fail"
      - alert: QuarkActorsDoNotStart
        expr: sum by (quark_actor_type) (rate(quark_activation_duration_seconds_count{job="quark", error_type!=""}[2m])) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: Actors of type {{ $labels.quark_actor_type }} cannot start; `quark status` tells why
      - alert: QuarkUnawaitedCallsFail
        # Reminders and messages are repeated at least once a minute.
        expr: sum by (rpc_method) (rate(quark_unawaited_failures_total{job="quark", error_type!="REFUSED"}[2m])) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.rpc_method }} keeps failing in reminders, timers, messages, jobs or one-way calls; `quark status` tells why"
      - alert: QuarkOverloaded
        expr: sum by (instance) (rate(rpc_server_call_duration_seconds_count{job="quark", error_type="OVERLOADED"}[5m])) > 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} refuses requests, because a queue is full or there are no more threads"
      - alert: QuarkActorOverloaded
        expr: quark_queue_longest{job="quark"} >= 20
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} requests wait for one actor of type {{ $labels.quark_actor_type }} on {{ $labels.instance }};
            `quark top` names it"
      - alert: QuarkStoreFails
        # The window is shorter than the wait, so that a single failure or a failover has left it by then.
        expr: >
          max by (db_system_name) (
          sum by (db_system_name, db_operation_name) (rate(db_client_operation_duration_seconds_count{job="quark", error_type!=""}[1m]))
          / sum by (db_system_name, db_operation_name) (rate(db_client_operation_duration_seconds_count{job="quark"}[1m]))) > 0.05
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: Operations on {{ $labels.db_system_name }} fail
      - alert: QuarkStoreSlow
        expr: >
          histogram_quantile(0.99, sum by (db_system_name, le)
          (rate(db_client_operation_duration_seconds_bucket{job="quark"}[5m]))) > 0.5
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.db_system_name }} takes {{ $value | humanizeDuration }}"
      - alert: QuarkMessagesWait
        expr: max by (quark_actor_type) (quark_messages_age_seconds{job="quark"}) >= 300
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "A message for {{ $labels.quark_actor_type }} has waited for {{ $value | humanizeDuration }};
            `quark status` and `quark messages list` tell why"
      - alert: QuarkMessagesSetAside
        expr: sum by (quark_actor_type) (quark_messages_set_aside{job="quark"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} messages for {{ $labels.quark_actor_type }} are set aside; `quark messages list --aside` tells why"
      - alert: QuarkJobsKeepFailing
        expr: sum by (quark_actor_type) (quark_jobs_troubled{job="quark", quark_reason="failing"}) > 0
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: Jobs of {{ $labels.quark_actor_type }} or their steps fail again and again; `quark status` tells why
      - alert: QuarkJobsHeld
        expr: sum by (quark_actor_type) (quark_jobs_troubled{job="quark", quark_reason="held"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} jobs of {{ $labels.quark_actor_type }} wait for a rollback or a fix; `quark status` tells why"
      - alert: QuarkJobsPileUp
        expr: sum by (quark_actor_type, quark_reason) (quark_jobs_troubled{job="quark", quark_reason=~"places|limit|noworker|suspects"}) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} jobs wait for {{ if eq $labels.quark_reason \"limit\" }}a limit{{ else }}a free worker for
            {{ $labels.quark_actor_type }}{{ end }}; `quark status` tells more"
      - alert: QuarkJobsSlow
        expr: sum by (quark_actor_type) (quark_jobs_troubled{job="quark", quark_reason="slow"}) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: Jobs or steps of {{ $labels.quark_actor_type }} run far longer than their kind; `quark status` names one
      - alert: QuarkJobsFailed
        expr: sum by (quark_actor_type) (quark_jobs_troubled{job="quark", quark_reason="failed"}) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} jobs of {{ $labels.quark_actor_type }} have failed; `quark jobs list --status failed` tells why"
      - alert: QuarkUndoInDoubt
        expr: sum by (quark_actor_type) (quark_jobs_troubled{job="quark", quark_reason="doubt"}) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} jobs of {{ $labels.quark_actor_type }} have a step that may have taken effect, and was not undone;
            `quark status` names one"
