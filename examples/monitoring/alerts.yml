# What to wake somebody for, and what to look at tomorrow. `promtool check rules alerts.yml` checks changes.
groups:
  - name: roundtable
    rules:
      - alert: RoundtableNodeDown
        expr: up{job="roundtable"} == 0
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          description: "Start it again. After 30 s the others rebuild its replicas, if there are enough nodes."

      - alert: RoundtableNoQuorum
        expr: roundtable_partitions_without_leader > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} partitions of {{ $labels.instance }} have no quorum"
          description: "Their keys can't be read or written there. `roundtable status` names the missing or damaged nodes."

      - alert: RoundtableSecondSwarmOrTwin
        expr: roundtable_problem{kind="rival"} == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has met a second swarm of its name, or a second process with a member's id"
          description: "Clients may see different keys and locks. `roundtable status` there says what to do."

      - alert: RoundtableDamaged
        expr: roundtable_partitions_damaged > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lost data on its disk"
          description: "{{ $value }} replicas are not rebuilt yet. `roundtable recover` shows what is left."

      - alert: RoundtableReplicasDiffer
        expr: roundtable_partitions_differing > 0
        labels: {severity: critical}
        annotations:
          summary: "The replicas of {{ $value }} partitions of {{ $labels.instance }} differ"
          description: "Writes may be lost. Replace no node yet: `roundtable verify` shows which differ, and what to do."

      - alert: RoundtableDatasetUnreadable
        expr: max by (job) (roundtable_datasets_unreadable) > 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $value }} datasets can't be read"
          description: "No running node has some of their blocks. `roundtable doctor` names them."

      - alert: RoundtableDatasetLacksCopies
        expr: max by (job) (roundtable_datasets_lacking_copies) > 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $value }} datasets have too few copies"
          description: "A node may be full. `roundtable members` shows which, and `roundtable doctor` names the datasets."

      - alert: RoundtableDiskFull
        expr: roundtable_disk_full == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} is full"
          description: "The node accepts no writes until there is free space."

      - alert: RoundtableNoNodeMayStop
        expr: min by (job) (roundtable_node_may_stop) == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "The next crash stops some keys"
          description: "The last line of `roundtable members` says why."

      - alert: RoundtableMemoryNearlyFull
        expr: roundtable_memory_used_bytes / roundtable_memory_limit_bytes > 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its memory limit"
          description: "At the limit it refuses writes that need more. Add a node, or start it with a higher --memory-limit."

      - alert: RoundtableDatasetsNearlyFull
        expr: 4 * roundtable_dataset_free_bytes < roundtable_dataset_used_bytes
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is running out of room for datasets"
          description: "`roundtable doctor` says whether its disk or its --data-limit is the cause."

      - alert: RoundtableFullOfClients
        expr: increase(roundtable_connections_refused_total[5m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} refuses clients at its {{ $labels.port }} port"
          description: "Raise its limit of open files, or add nodes."

      - alert: RoundtableOverloaded
        expr: avg_over_time(roundtable_overloaded[10m]) > 0.5
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gets more work than it can do"
          description: "Writes wait or are refused. Slow the busiest client down, or add nodes."

      - alert: RoundtableSlow
        expr: >
          histogram_quantile(0.99, sum by (instance, le)
          (rate(roundtable_request_duration_seconds_bucket{kind=~"get|put"}[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "One request in a hundred at {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
          description: "Look at the disk, and at roundtable_replication_lag_entries."

      - alert: RoundtableManyElections
        expr: sum by (job) (increase(roundtable_elections_total[15m])) > 500
        labels: {severity: warning}
        annotations:
          summary: "Leaders change all the time"
          description: "Links break, or a machine has too little CPU: `roundtable doctor` on each machine tells more."

      - alert: RoundtableScriptOverLimit
        expr: increase(roundtable_scripts_over_limit_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "A Redis script at {{ $labels.instance }} exceeds a limit, so a job queue may stand still"
          description: "The node's log names the script and the limit. The chapter on job queues says what to do."

      - alert: RoundtableCertificateExpires
        expr: roundtable_certificate_expiry_timestamp_seconds - time() < 14 * 24 * 3600
        labels: {severity: warning}
        annotations:
          summary: "The certificate of {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: "Renew its files: the node needs no restart. If they are renewed, its log says why it refuses them."
