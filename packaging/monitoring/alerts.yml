# Alerts that somebody has to act on. docs/monitoring.md has a section for each of them.
# Targets have the job "sheaf" and, if one Prometheus watches several clusters, a label "cluster".
groups:
  - name: sheaf
    rules:
      - alert: SheafNoLeader
        expr: group by (cluster) (up{job="sheaf"}) unless sum by (cluster) (sheaf_server_leader) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: The servers have no leader
          description: Nothing is placed and no change is accepted. Start the servers that are down, and check the network between them.
          runbook_url: https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafnoleader

      - alert: SheafNoSpareServer
        expr: sum by (cluster) (sheaf_server_failure_tolerance) == 0 and sum by (cluster) (sheaf_server_voters) > 1
        for: 10m
        labels:
          severity: critical
        annotations:
          summary: The next server that fails stops the cluster
          description: "`agent operator autopilot state` names the server that is down. Start or replace it."
          runbook_url: https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafnospareserver

      - alert: SheafAgentDown
        expr: up{job="sheaf"} == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: The agent at {{ $labels.instance }} does not respond
          description: Read its log with `journalctl -u sheaf` and start it, or remove it from the targets of Prometheus.
          runbook_url: https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafagentdown

      - alert: SheafCertificateExpires
        expr: sheaf_certificate_expiry_timestamp_seconds - time() < 14 * 86400
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "A certificate at {{ $labels.instance }} expires in {{ $value | humanizeDuration }}: {{ $labels.certificate }}"
          description: Create a new one with `agent tls cert`, replace the file and reload the agent. Agents reject each other once it has expired.
          runbook_url: https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafcertificateexpires

      - alert: SheafDiskFull
        expr: sheaf_data_dir_free_bytes / sheaf_data_dir_size_bytes < 0.05 or sheaf_data_dir_free_inodes / sheaf_data_dir_inodes < 0.05
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: The disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} left
          description: Clients have already deleted what they may. Delete runs with `agent job delete`, find what else uses the disk, or enlarge it.
          runbook_url: https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafdiskfull

      - alert: SheafWorkStuck
        expr: >-
          max by (cluster) (sheaf_partitions_ready) > 0
          and sum by (cluster) (sheaf_partitions_running) == 0
          and sum by (cluster) (increase(sheaf_partition_attempts_total[15m])) == 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} partitions wait, and none runs"
          description: "`agent job explain RUN` says what a run waits for: nodes, drivers, memory or inputs."
          runbook_url: https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafworkstuck

      - alert: SheafResultLost
        expr: max by (cluster) (sheaf_results_lost{kind="run"}) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $value }} results have no copy on a client that is up"
          description: "`agent cluster status` names their runs. Start the clients that are down, or retry or delete the runs."
          runbook_url: https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafresultlost

      - alert: SheafSingleCopy
        expr: max by (cluster) (sheaf_outputs_single_copy_oldest_seconds) > 900
        labels:
          severity: warning
        annotations:
          summary: Some results have been on only one client for 15 minutes
          description: "`agent cluster status` says why. Start the client that is down, add one, or free space."
          runbook_url: https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafsinglecopy

      - alert: SheafNodeAvoided
        expr: sum by (cluster) (sheaf_server_nodes_avoided) > 0
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: "Tasks of several runs fail on the same nodes: {{ $value }}"
          description: "`agent node list` shows them, and `agent node status NODE` the reason. They get hardly any work until it is gone."
          runbook_url: https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafnodeavoided

      - alert: SheafPlacementFails
        expr: sum by (cluster) (sheaf_server_evaluations_laid_aside) > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The leader cannot place work of some runs: {{ $value }}"
          description: The leader's log says what failed. Please report it. `agent operator raft transfer-leadership` makes another server try.
          runbook_url: https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafplacementfails

      - alert: SheafRegionUnreachable
        expr: max by (cluster, region) (sheaf_region_reachable) == 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Region {{ $labels.region }} cannot be reached
          description: "`agent region list` says why. Check its servers, and the federation port between the regions."
          runbook_url: https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafregionunreachable

      - alert: SheafAuditLogIncomplete
        expr: increase(sheaf_audit_records_total{result="lost"}[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: The disk of {{ $labels.instance }} has no space for the audit log
          description: Free space on the disk. Until then, the records are in the agent's own log.
          runbook_url: https://github.com/sheaf-run/agent/blob/main/docs/monitoring.md#sheafauditlogincomplete
