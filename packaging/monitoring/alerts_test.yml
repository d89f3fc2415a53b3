# promtool test rules alerts_test.yml: a time at which each alert fires, and one at which it does not.
rule_files:
  - alerts.yml
evaluation_interval: 1m
tests:
  - name: a server takes over within a minute, and later none does
    interval: 15s
    input_series:
      - series: up{job="sheaf", cluster="c", instance="a"}
        values: 1x120
      - series: up{job="sheaf", cluster="c", instance="b"}
        values: 1x120
      - series: sheaf_server_leader{cluster="c", instance="a"}
        values: 1x20 0x100
      - series: sheaf_server_leader{cluster="c", instance="b"}
        values: 0x20 0 0 1x40 0x60
    alert_rule_test:
      - alertname: SheafNoLeader
        eval_time: 7m
        exp_alerts: []
      - alertname: SheafNoLeader
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: c}
            exp_annotations: &no_leader
              summary: The servers have no leader
              description: Nothing is placed and no change is accepted. Start the servers that are down, and check the network between them.
              runbook_url: https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafnoleader

  - name: all servers are gone, and with them their metrics
    interval: 1m
    input_series:
      - series: up{job="sheaf", instance="a"}
        values: 1x10 0x30
      - series: sheaf_server_leader{instance="a"}
        values: 1x10 stale
    alert_rule_test:
      - alertname: SheafNoLeader
        eval_time: 10m
        exp_alerts: []
      - alertname: SheafNoLeader
        eval_time: 15m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations: *no_leader
      - alertname: SheafAgentDown
        eval_time: 15m
        exp_alerts: []
      - alertname: SheafAgentDown
        eval_time: 25m
        exp_alerts:
          - exp_labels: {severity: warning, job: sheaf, instance: a}
            exp_annotations:
              summary: The agent at a does not respond
              description: Read its log with `journalctl -u sheaf` and start it, or remove it from the targets of Prometheus.
              runbook_url: https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafagentdown

  - name: one of three servers fails, and a cluster of one server is as safe as it can be
    interval: 1m
    input_series:
      - series: sheaf_server_failure_tolerance{cluster="three", instance="a"}
        values: 1x30 0x30
      - series: sheaf_server_voters{cluster="three", instance="a"}
        values: 3x60
      - series: sheaf_server_failure_tolerance{cluster="one", instance="b"}
        values: 0x60
      - series: sheaf_server_voters{cluster="one", instance="b"}
        values: 1x60
    alert_rule_test:
      - alertname: SheafNoSpareServer
        eval_time: 30m
        exp_alerts: []
      - alertname: SheafNoSpareServer
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical, cluster: three}
            exp_annotations:
              summary: The next server that fails stops the cluster
              description: "`agent operator autopilot state` names the server that is down. Start or replace it."
              runbook_url: https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafnospareserver

  - name: a certificate is replaced too late
    interval: 1m
    input_series:
      - series: sheaf_certificate_expiry_timestamp_seconds{instance="a", certificate="agent"}
        values: 1211400x60 # 14 days and half an hour after the start
      - series: sheaf_certificate_expiry_timestamp_seconds{instance="a", certificate="authority"}
        values: 315360000x60
    alert_rule_test:
      - alertname: SheafCertificateExpires
        eval_time: 20m
        exp_alerts: []
      - alertname: SheafCertificateExpires
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a, certificate: agent}
            exp_annotations:
              summary: "A certificate at a expires in 13d 23h 40m 0s: agent"
              description: Create a new one with `agent tls cert`, replace the file and reload the agent. Agents reject each other once it has expired.
              runbook_url: https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafcertificateexpires

  - name: one disk fills up, and another runs out of inodes
    interval: 1m
    input_series:
      - series: sheaf_data_dir_free_bytes{instance="a"}
        values: 10x30 4x30
      - series: sheaf_data_dir_size_bytes{instance="a"}
        values: 100x60
      - series: sheaf_data_dir_free_bytes{instance="b"}
        values: 50x60
      - series: sheaf_data_dir_size_bytes{instance="b"}
        values: 100x60
      - series: sheaf_data_dir_free_inodes{instance="b"}
        values: 100x30 10x30
      - series: sheaf_data_dir_inodes{instance="b"}
        values: 1000x60
    alert_rule_test:
      - alertname: SheafDiskFull
        eval_time: 40m # for ten minutes
        exp_alerts: []
      - alertname: SheafDiskFull
        eval_time: 50m
        exp_alerts:
          - exp_labels: {severity: critical, instance: a}
            exp_annotations:
              summary: The disk of a has 4% left
              description: &disk Clients have already deleted what they may. Delete runs with `agent job delete`, find what else uses the disk, or enlarge it.
              runbook_url: &disk_url https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafdiskfull
          - exp_labels: {severity: critical, instance: b}
            exp_annotations:
              summary: The disk of b has 1% left
              description: *disk
              runbook_url: *disk_url

  - name: short tasks never count as running, and later nothing ends any more
    interval: 1m
    input_series:
      - series: sheaf_partitions_ready{instance="a"}
        values: 7x120
      - series: sheaf_partitions_ready{instance="b"}
        values: 7x120
      - series: sheaf_partitions_running{instance="a"}
        values: 0x120
      - series: sheaf_partition_attempts_total{instance="a", outcome="succeeded"}
        values: 0+50x60 3000x60
    alert_rule_test:
      - alertname: SheafWorkStuck
        eval_time: 60m
        exp_alerts: []
      - alertname: SheafWorkStuck
        eval_time: 100m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: 7 partitions wait, and none runs
              description: "`agent job explain RUN` says what a run waits for: nodes, drivers, memory or inputs."
              runbook_url: https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafworkstuck

  - name: the scheduler avoids a node, and lays a run aside
    interval: 1m
    input_series:
      - series: sheaf_server_nodes_avoided{instance="a"}
        values: 0x30 1x60
      - series: sheaf_server_evaluations_laid_aside{instance="a"}
        values: 0x30 2x60
    alert_rule_test:
      - alertname: SheafNodeAvoided
        eval_time: 30m
        exp_alerts: []
      - alertname: SheafNodeAvoided
        eval_time: 70m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "Tasks of several runs fail on the same nodes: 1"
              description: "`agent node list` shows them, and `agent node status NODE` the reason. They get hardly any work until it is gone."
              runbook_url: https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafnodeavoided
      - alertname: SheafPlacementFails
        eval_time: 30m
        exp_alerts: []
      - alertname: SheafPlacementFails
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: "The leader cannot place work of some runs: 2"
              description: The leader's log says what failed. Please report it. `agent operator raft transfer-leadership` makes another server try.
              runbook_url: https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafplacementfails

  - name: one server loses another region, and then all do
    interval: 1m
    input_series:
      - series: sheaf_region_reachable{instance="a", region="eu"}
        values: 0x60
      - series: sheaf_region_reachable{instance="b", region="eu"}
        values: 1x30 0x30
    alert_rule_test:
      - alertname: SheafRegionUnreachable
        eval_time: 30m
        exp_alerts: []
      - alertname: SheafRegionUnreachable
        eval_time: 45m
        exp_alerts:
          - exp_labels: {severity: warning, region: eu}
            exp_annotations:
              summary: Region eu cannot be reached
              description: "`agent region list` says why. Check its servers, and the federation port between the regions."
              runbook_url: https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafregionunreachable

  - name: records of the audit log are lost for a while
    interval: 1m
    input_series:
      - series: sheaf_audit_records_total{instance="a", result="lost"}
        values: 0x10 0+5x5 25x60
      - series: sheaf_audit_records_total{instance="a", result="written"}
        values: 0+5x75
    alert_rule_test:
      - alertname: SheafAuditLogIncomplete
        eval_time: 10m
        exp_alerts: []
      - alertname: SheafAuditLogIncomplete
        eval_time: 16m
        exp_alerts:
          - exp_labels: {severity: warning, instance: a, result: lost}
            exp_annotations:
              summary: The disk of a has no space for the audit log
              description: Free space on the disk. Until then, the records are in the agent's own log.
              runbook_url: https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafauditlogincomplete
      - alertname: SheafAuditLogIncomplete
        eval_time: 60m
        exp_alerts: []

  - name: results have no copy until their runs are retried
    interval: 1m
    input_series:
      - series: sheaf_results_lost{instance="a",kind="run"}
        values: 2x30 0x10
    alert_rule_test:
      - alertname: SheafResultLost
        eval_time: 14m
        exp_alerts: []
      - alertname: SheafResultLost
        eval_time: 17m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: 2 results have no copy on a client that is up
              description: "`agent cluster status` names their runs. Start the clients that are down, or retry or delete the runs."
              runbook_url: https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafresultlost
      - alertname: SheafResultLost
        eval_time: 35m
        exp_alerts: []

  - name: results keep one copy until a client returns
    interval: 1m
    input_series:
      - series: sheaf_outputs_single_copy_oldest_seconds{instance="a"}
        values: 0+60x30 0x10
    alert_rule_test:
      - alertname: SheafSingleCopy
        eval_time: 14m
        exp_alerts: []
      - alertname: SheafSingleCopy
        eval_time: 17m
        exp_alerts:
          - exp_labels: {severity: warning}
            exp_annotations:
              summary: Some results have been on only one client for 15 minutes
              description: "`agent cluster status` says why. Start the client that is down, add one, or free space."
              runbook_url: https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafsinglecopy
      - alertname: SheafSingleCopy
        eval_time: 35m
        exp_alerts: []
