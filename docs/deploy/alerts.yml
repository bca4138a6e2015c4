# Prometheus alerts for BeachDB. Adjust the thresholds to your disk and your latency target.
groups:
  - name: beachdb
    rules:
      - alert: BeachDBDown
        # A minute allows for an ordinary restart.
        expr: up{job="beachdb"} == 0
        for: 1m
      - alert: BeachDBRefusesWrites
        # The disk is nearly full, so the server accepts only reads and deletes.
        expr: beachdb_disk_nearly_full == 1
      - alert: BeachDBDiskFilling
        # Compaction needs free space, and writes are refused before the disk is completely full.
        expr: beachdb_disk_free_bytes / beachdb_disk_size_bytes < 0.2
        for: 10m
      - alert: BeachDBWriteFailed
        # A write or an fsync failed. Even a single failure can mean that the disk is failing.
        expr: increase(beachdb_store_reopened_total[15m]) > 0
      - alert: BeachDBBackgroundJobFailed
        # A flush or a compaction met an I/O error or corruption. Run `beach check`.
        expr: increase(beachdb_background_errors_total[15m]) > 0
      - alert: BeachDBWritesStall
        # Writes are stalled a tenth of the time. A short burst is harmless, but a lasting stall
        # means that flushes or compactions cannot keep up.
        expr: sum without (reason) (rate(beachdb_write_stall_seconds_total[5m])) > 0.1
        for: 15m
      - alert: BeachDBSlowFsync
        # By default every write waits for an fsync, so clients see this delay directly.
        expr: histogram_quantile(0.99, rate(beachdb_sync_duration_seconds_bucket[5m])) > 0.1
        for: 10m
      - alert: BeachDBNearClientLimit
        # New clients are refused at the limit. The usual cause is a connection leak.
        expr: beachdb_connections / beachdb_connections_limit > 0.8
        for: 5m
      - alert: BeachDBDropsClients
        # The server refused or disconnected a client to protect itself from overload.
        expr: increase(beachdb_connections_dropped_total[15m]) > 0
      - alert: BeachDBNoLeader
        # An election takes seconds. Without a leader, a cluster serves no reads or writes.
        expr: beachdb_raft_has_leader == 0
        for: 1m
      - alert: BeachDBMemberUnhealthy
        # A cluster of three that has lost one server cannot tolerate another failure.
        expr: beachdb_raft_members_unhealthy > 0
        for: 3m
      - alert: BeachDBFrequentLeaderChanges
        # Each change disconnects clients. A slow network or disk may need a longer
        # --election-timeout. The threshold allows for a rolling restart.
        expr: increase(beachdb_raft_leader_changes_total[15m]) > 5
      - alert: BeachDBProposalsFail
        # A few writes fail whenever the leader changes, but failures should not continue.
        expr: rate(beachdb_raft_proposals_failed_total[5m]) > 0
        for: 15m
