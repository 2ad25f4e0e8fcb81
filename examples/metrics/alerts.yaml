# Alerts for a cluster of Fizz, or for one node. All nodes tell of the whole cluster, so most rules take the view of the node
# that sees the most. `instance` is a node's address in `nodes.yaml`, `member` a node's name.
groups:
  - name: fizz-nodes
    rules:
      - alert: FizzNotScraped
        expr: up{job="fizz"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} is not serving metrics"
          description: The machine or its daemon is down, or the network path to it is blocked. Run `fizz nodes` on another node.

      - alert: FizzNodeUnreachable
        expr: min by (member) (fizz_member_up) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Node {{ $labels.member }} is dead, or cut off from other nodes"
          description: Its containers start on other nodes. Run `fizz doctor --all`. If the node will not return, run `fizz node rm {{ $labels.member }}`.

      - alert: FizzRuntimeDown
        expr: fizz_runtime_up == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "The container runtime of {{ $labels.instance }} is not responding"
          description: The node can't start, stop or check containers. Run `fizz doctor` on the node for details.

      - alert: FizzDiskFull
        expr: fizz_disk_free_bytes / fizz_disk_size_bytes < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value | humanizePercentage }} of the disk is free at {{ $labels.path }} of {{ $labels.instance }}"
          description: When the disk is full, the node can't accept changes, pull images or start containers.

      - alert: FizzClockWrong
        expr: abs(fizz_clock_error_seconds) > 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock of {{ $labels.instance }} is off by {{ $value | humanizeDuration }}"
          description: The node refuses changes once its clock is off by half a second. Synchronize the clock with chrony or systemd-timesyncd.

      - alert: FizzStateDiffers
        # A node that is alone has nobody to agree with.
        expr: fizz_state_agreed_age_seconds > 60 and on (instance) sum by (instance) (fizz_member_up) > 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "No other node has received the state of {{ $labels.instance }} for {{ $value | humanizeDuration }}"
          description: The node may be cut off. Run `fizz doctor --all`.

      - alert: FizzMeshHandshakeMissing
        # Both sides agree on keys every two minutes, also when containers are silent.
        expr: time() - fizz_mesh_last_handshake_timestamp_seconds > 300 and on (instance, member) fizz_member_up == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} can't reach {{ $labels.member }} through the mesh"
          description: Containers on the two nodes can't reach each other. Allow UDP port 7781; `fizz doctor` shows where it is blocked.

  - name: fizz-services
    rules:
      - alert: FizzServiceDown
        expr: max by (project, service) (fizz_service_replicas_healthy) == 0 and max by (project, service) (fizz_service_replicas_wanted) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.project }}/{{ $labels.service }} has no healthy replica"
          description: "`fizz explain {{ $labels.service }} -p {{ $labels.project }}` shows the cause."

      - alert: FizzReplicasMissing
        expr: max by (project, service) (fizz_service_replicas_wanted) - max by (project, service) (fizz_service_replicas_healthy) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.project }}/{{ $labels.service }} has too few healthy replicas: {{ $value }} missing"
          description: "`fizz explain {{ $labels.service }} -p {{ $labels.project }}` shows the cause."

      - alert: FizzServiceStuck
        expr: max by (project, service) (fizz_service_stuck) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.project }}/{{ $labels.service }} can't reach its desired state without intervention"
          description: "`fizz explain {{ $labels.service }} -p {{ $labels.project }}` shows what blocks it."

      - alert: FizzRolloutStuck
        expr: max by (project, service, stage) (fizz_service_rollout) == 1
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "The update of {{ $labels.project }}/{{ $labels.service }} is not finishing: {{ $labels.stage }}"
          description: "`fizz rollout status -p {{ $labels.project }}` shows the cause. A canary waits for `fizz rollout promote`, and a paused update waits for `fizz rollout resume` or `abort`."

      - alert: FizzContainerRestarting
        expr: increase(fizz_container_restarts_total[15m]) > 3
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.container }} is restarting repeatedly"
          description: "`fizz logs {{ $labels.service }} -p {{ $labels.project }}` shows its last output."

      - alert: FizzPortWithoutBackends
        expr: min by (port, protocol, service) (fizz_ingress_backends) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No replica of {{ $labels.service }} accepts connections on port {{ $labels.port }}/{{ $labels.protocol }}"
          description: All replicas are stopping or refuse connections. Run `fizz ingress ls` for details.

      - alert: FizzCertificateExpiring
        # The value of a certificate that was never issued is 0.
        expr: max by (name) (fizz_certificate_expiry_timestamp_seconds) - time() < 2 * 86400 or max by (name) (fizz_certificate_failing) == 1
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.name }} is missing, is not renewed, or expires within two days"
          description: "Run `fizz cert ls` to see the cause and the fix."
