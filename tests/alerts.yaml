# When the alerts of examples/metrics fire, and when not, for `promtool test rules`. tests/prometheus.py runs it.
rule_files: [../examples/metrics/alerts.yaml]
evaluation_interval: 15s

tests:
  - name: a node dies
    interval: 15s
    input_series:
      - {series: 'fizz_member_up{instance="a", member="a"}', values: '1x40'}
      - {series: 'fizz_member_up{instance="a", member="b"}', values: '1x8 0x32'}
      - {series: 'up{job="fizz", instance="a"}', values: '1x40'}
      - {series: 'up{job="fizz", instance="b"}', values: '1x8 0x32'}
    alert_rule_test:
      - {alertname: FizzNodeUnreachable, eval_time: 2m30s, exp_alerts: []}
      - alertname: FizzNodeUnreachable
        eval_time: 4m
        exp_alerts:
          - exp_labels: {severity: critical, member: b}
            exp_annotations:
              summary: Node b is dead, or cut off from other nodes
              description: Its containers start on other nodes. Run `fizz doctor --all`. If the node will not return, run `fizz node rm b`.
      - alertname: FizzNotScraped
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: critical, instance: b, job: fizz}
            exp_annotations:
              summary: b is not serving metrics
              description: The machine or its daemon is down, or the network path to it is blocked. Run `fizz nodes` on another node.

  - name: a service loses replicas, of which a node that is cut off sees fewer
    interval: 15s
    input_series:
      - {series: 'fizz_service_replicas_wanted{instance="a", project="shop", service="web"}', values: '3x80'}
      - {series: 'fizz_service_replicas_wanted{instance="b", project="shop", service="web"}', values: '3x80'}
      - {series: 'fizz_service_replicas_healthy{instance="a", project="shop", service="web"}', values: '3x20 2x40 0x20'}
      - {series: 'fizz_service_replicas_healthy{instance="b", project="shop", service="web"}', values: '1x60 0x20'}
    alert_rule_test:
      - {alertname: FizzReplicasMissing, eval_time: 5m, exp_alerts: []}
      - {alertname: FizzServiceDown, eval_time: 14m, exp_alerts: []}
      - alertname: FizzReplicasMissing
        eval_time: 11m
        exp_alerts:
          - exp_labels: {severity: warning, project: shop, service: web}
            exp_annotations:
              summary: "shop/web has too few healthy replicas: 1 missing"
              description: "`fizz explain web -p shop` shows the cause."
      - alertname: FizzServiceDown
        eval_time: 17m
        exp_alerts:
          - exp_labels: {severity: critical, project: shop, service: web}
            exp_annotations:
              summary: shop/web has no healthy replica
              description: "`fizz explain web -p shop` shows the cause."

  - name: a stopped service is as it should be
    interval: 15s
    input_series:
      - {series: 'fizz_service_replicas_wanted{instance="a", project="shop", service="web"}', values: '0x80'}
      - {series: 'fizz_service_replicas_healthy{instance="a", project="shop", service="web"}', values: '0x80'}
    alert_rule_test:
      - {alertname: FizzReplicasMissing, eval_time: 15m, exp_alerts: []}
      - {alertname: FizzServiceDown, eval_time: 15m, exp_alerts: []}

  - name: an update pauses, and another one ends
    interval: 1m
    input_series:
      - {series: 'fizz_service_rollout{instance="a", project="shop", service="web", stage="paused"}', values: '1x60'}
      - {series: 'fizz_service_rollout{instance="a", project="shop", service="db", stage="going"}', values: '1x20 stale'}
    alert_rule_test:
      - {alertname: FizzRolloutStuck, eval_time: 25m, exp_alerts: []}
      - alertname: FizzRolloutStuck
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, project: shop, service: web, stage: paused}
            exp_annotations:
              summary: "The update of shop/web is not finishing: paused"
              description: "`fizz rollout status -p shop` shows the cause. A canary waits for `fizz rollout promote`, and a paused update waits for `fizz rollout resume` or `abort`."

  - name: a container restarts, and another one is replaced
    interval: 1m
    input_series:
      - {series: 'fizz_container_restarts_total{instance="a", project="shop", service="web", container="shop-web-1"}', values: '0+1x20'}
      - {series: 'fizz_container_restarts_total{instance="a", project="shop", service="db", container="shop-db-1"}', values: '2x10 0x10'}
    alert_rule_test:
      - alertname: FizzContainerRestarting
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, project: shop, service: web, container: shop-web-1}
            exp_annotations:
              summary: shop-web-1 is restarting repeatedly
              description: "`fizz logs web -p shop` shows its last output."

  - name: two nodes agree on keys, and one does with a dead node no longer
    interval: 1m
    input_series:
      - {series: 'fizz_member_up{instance="a", member="b"}', values: '1x20'}
      - {series: 'fizz_member_up{instance="a", member="c"}', values: '0x20'}
      - {series: 'fizz_member_up{instance="a", member="d"}', values: '1x20'}
      - {series: 'fizz_mesh_last_handshake_timestamp_seconds{instance="a", member="b"}', values: '0+60x20'}
      - {series: 'fizz_mesh_last_handshake_timestamp_seconds{instance="a", member="c"}', values: '0x20'}
      - {series: 'fizz_mesh_last_handshake_timestamp_seconds{instance="a", member="d"}', values: '0x20'}
    alert_rule_test:
      - {alertname: FizzMeshHandshakeMissing, eval_time: 6m, exp_alerts: []}
      - alertname: FizzMeshHandshakeMissing
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a, member: d}
            exp_annotations:
              summary: a can't reach d through the mesh
              description: Containers on the two nodes can't reach each other. Allow UDP port 7781; `fizz doctor` shows where it is blocked.

  - name: what a node says of itself
    interval: 1m
    input_series:
      - {series: 'fizz_disk_free_bytes{instance="a", path="/var/lib/fizz"}', values: '500x10 50x20'}
      - {series: 'fizz_disk_size_bytes{instance="a", path="/var/lib/fizz"}', values: '1000x30'}
      - {series: 'fizz_runtime_up{instance="a"}', values: '0x30'}
      - {series: 'fizz_clock_error_seconds{instance="a"}', values: '-0.2x30'}
      - {series: 'fizz_state_agreed_age_seconds{instance="a"}', values: '0+60x30'}
      - {series: 'fizz_state_agreed_age_seconds{instance="alone"}', values: '0+60x30'}
      - {series: 'fizz_member_up{instance="a", member="a"}', values: '1x30'}
      - {series: 'fizz_member_up{instance="a", member="b"}', values: '1x30'}
      - {series: 'fizz_member_up{instance="alone", member="alone"}', values: '1x30'}
      - {series: 'fizz_service_stuck{instance="a", project="shop", service="web"}', values: '1x30'}
      - {series: 'fizz_ingress_backends{instance="a", port="80", protocol="tcp", service="shop/web"}', values: '2x30'}
      - {series: 'fizz_ingress_backends{instance="b", port="80", protocol="tcp", service="shop/web"}', values: '2x5 0x25'}
    alert_rule_test:
      - {alertname: FizzDiskFull, eval_time: 9m, exp_alerts: []}
      - alertname: FizzDiskFull
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, path: /var/lib/fizz}
            exp_annotations:
              summary: 5% of the disk is free at /var/lib/fizz of a
              description: When the disk is full, the node can't accept changes, pull images or start containers.
      - alertname: FizzRuntimeDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations:
              summary: The container runtime of a is not responding
              description: The node can't start, stop or check containers. Run `fizz doctor` on the node for details.
      - alertname: FizzClockWrong
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: The clock of a is off by 200ms
              description: The node refuses changes once its clock is off by half a second. Synchronize the clock with chrony or systemd-timesyncd.
      - alertname: FizzStateDiffers
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a}
            exp_annotations:
              summary: No other node has received the state of a for 10m 0s
              description: The node may be cut off. Run `fizz doctor --all`.
      - alertname: FizzServiceStuck
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: warning, project: shop, service: web}
            exp_annotations:
              summary: shop/web can't reach its desired state without intervention
              description: "`fizz explain web -p shop` shows what blocks it."
      - {alertname: FizzPortWithoutBackends, eval_time: 4m, exp_alerts: []}
      - alertname: FizzPortWithoutBackends
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical, port: "80", protocol: tcp, service: shop/web}
            exp_annotations:
              summary: No replica of shop/web accepts connections on port 80/tcp
              description: All replicas are stopping or refuse connections. Run `fizz ingress ls` for details.

  - name: one certificate is not renewed, and another one is valid for long
    interval: 1m
    input_series:
      - {series: 'fizz_certificate_expiry_timestamp_seconds{instance="a", name="shop.example.com"}', values: '2000000x90'}
      - {series: 'fizz_certificate_failing{instance="a", name="shop.example.com"}', values: '0x10 1x80'}
      - {series: 'fizz_certificate_expiry_timestamp_seconds{instance="a", name="blog.example.com"}', values: '2000000x90'}
      - {series: 'fizz_certificate_failing{instance="a", name="blog.example.com"}', values: '0x90'}
    alert_rule_test:
      - {alertname: FizzCertificateExpiring, eval_time: 60m, exp_alerts: []}
      - alertname: FizzCertificateExpiring
        eval_time: 80m
        exp_alerts:
          - exp_labels: {severity: warning, name: shop.example.com}
            exp_annotations:
              summary: The certificate of shop.example.com is missing, is not renewed, or expires within two days
              description: "Run `fizz cert ls` to see the cause and the fix."
