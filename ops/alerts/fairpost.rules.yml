# Prometheus alert rules for Fairpost clusters. Use one scrape job for each cluster, with a name that begins with
# "fairpost": see ops/prometheus/prometheus.yml.
#
# Severity "critical" should page somebody; "warning" can wait until the morning. Each runbook_url links to the alert's
# section in the manual that the Debian package installs. If you serve that page elsewhere, set its URL as
# `fairpost_incidents` under `external_labels` in Prometheus's configuration.
#
# A compromised member can expose any values, and any labels except job and instance. So each member counts once, and
# each expression lists the labels that it keeps. Otherwise two series from one member that differ only in a `severity`
# label would make the rule fail for all members.
groups:
  - name: fairpost
    rules:
      # Alarms acknowledged with `fairpostctl alarm acknowledge`. More than f members must report the acknowledgement,
      # and the label `instance` must be the member's name, as in the examples.
      - record: fairpost:acknowledged
        expr: >-
          label_replace(
          count by (job, member, alarm) (max by (job, instance, member, alarm) (fairpost_alarm_acknowledged_until_timestamp_seconds) > time())
          >= on (job) group_left () max by (job) (2 * fairpost_quorum - fairpost_members),
          "instance", "$1", "member", "(.*)")

      # The number of members that are not signing and whose alarm is acknowledged.
      - record: fairpost:known_away
        expr: >-
          count by (job) (
          max by (job, instance) (fairpost:acknowledged{alarm=~"no-answer|not-ready|not-voting|share-closed|share-bad"})
          unless on (job, instance) max by (job, instance) (fairpost_signing) == 1)

      # How many more members may fail. If no member answers, none signs, and the quorum is the one seen within the last
      # day.
      - record: fairpost:quorum_margin
        expr: >-
          (sum by (job) (max by (job, instance) (fairpost_signing == bool 1)) or count by (job) (up{job=~"fairpost.*"}) * 0)
          - max by (job) (last_over_time(fairpost_quorum[1d]))

      - alert: FairpostMemberDown
        expr: min by (job, instance) (up{job=~"fairpost.*"}) == 0 unless on (job, instance) fairpost:acknowledged{alarm="no-answer"}
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} is down"
          description: "Prometheus has not been able to scrape {{ $labels.instance }} for two minutes: the process, the machine or the network path is down."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostmemberdown"

      - alert: FairpostNotReady
        expr: min by (job, instance) (fairpost_ready) == 0 unless on (job, instance) fairpost:acknowledged{alarm=~"not-ready|share-closed|share-bad"}
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} is not ready"
          description: "{{ $labels.instance }} is running but not ready: it reaches neither a leader nor a quorum, its key share is unusable, its clock is wrong, its disk is not writable, or it is drained."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostnotready"

      - alert: FairpostNotVoting
        # In a reconfiguration, a member may wait for the new epoch for about a minute.
        expr: max by (job, instance) (fairpost_conditions{kind="not-voting"}) > 0 unless on (job, instance) fairpost:acknowledged{alarm="not-voting"}
        for: 3m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} votes on no new mails"
          description: "It does not count towards the quorum, even if it is ready. `fairpostctl status` names the cause."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostnotvoting"

      - alert: FairpostOldServersRunning
        expr: max by (job) (fairpost_conditions{kind="old-servers"}) > 0 unless on (job) fairpost:acknowledged{alarm="old-servers"}
        labels:
          severity: critical
        annotations:
          summary: "Old servers of {{ $labels.job }} are running"
          description: "Servers that a disaster recovery has replaced can give mails a second verdict. `fairpostctl status` names them."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostoldserversrunning"

      - alert: FairpostRestarts
        # The server is ready a second after each start, so no other alert stays pending long enough.
        expr: max by (job, instance) (changes(fairpost_start_time_seconds[30m])) > 2
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} is in a restart loop"
          description: "{{ $labels.instance }} has started {{ $value }} times within half an hour. Check its log for the cause."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostrestarts"

      - alert: FairpostQuorumMarginZero
        # A lost quorum fires after a minute. A margin of 0 gets five, for a reboot, unless it has been 0 for most of
        # the hour. Suppressed while all non-signing members are acknowledged; the next failure then fires. A cluster
        # whose quorum is all its members never has a margin.
        expr: >-
          fairpost:quorum_margin <= 0
          and max by (job) (last_over_time(fairpost_members[1d]) - last_over_time(fairpost_quorum[1d])) > 0
          unless on (job) (fairpost:quorum_margin == 0 and max_over_time(fairpost:quorum_margin[4m]) > 0
          and avg_over_time(fairpost:quorum_margin[1h]) > 0.25)
          unless on (job) (
          sum by (job) (max by (job, instance) (fairpost_signing == bool 1)) >= max by (job) (fairpost_quorum)
          and sum by (job) (max by (job, instance) (fairpost_signing == bool 1)) + fairpost:known_away >= max by (job) (fairpost_members))
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} can't tolerate another failure"
          description: "{{ $labels.job }} has {{ $value }} signing members more than its quorum. At 0 the next failure stops the cluster; below 0 it has lost quorum."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostquorummarginzero"

      - alert: FairpostNoLeader
        # After a reboot, a server's network may come up later than the server.
        expr: min by (job, instance) (fairpost_has_leader) == 0 unless on (job, instance) time() - fairpost_start_time_seconds < 120
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} has no leader"
          description: "{{ $labels.instance }} has had no Raft leader for 30 seconds. If all members report this, the log makes no progress."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostnoleader"

      - alert: FairpostLeaderChanges
        expr: max by (job) (increase(fairpost_leader_changes_total[15m])) > 3
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} has frequent leader changes"
          description: "{{ $value | humanize }} leader changes within 15 minutes. Each one delays all requests by about a second."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostleaderchanges"

      - alert: FairpostSlowFsync
        expr: >-
          histogram_quantile(0.99, sum by (job, instance, le) (rate(fairpost_log_fsync_seconds_bucket[5m]))) > 0.1
          or histogram_quantile(0.99, sum by (job, instance, le) (rate(fairpost_witness_fsync_seconds_bucket[5m]))) > 0.1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} of {{ $labels.job }} is slow"
          description: "The 99th percentile of fsync latency is {{ $value | humanizeDuration }}. Every verdict waits for an fsync on several members."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostslowfsync"

      - alert: FairpostOverloaded
        # Requests are also shed without a quorum, but other alerts cover that.
        expr: >-
          sum by (job) (rate(fairpost_admission_requests_total{outcome="shed"}[5m]))
          / sum by (job) (rate(fairpost_admission_requests_total[5m])) > 0.05
          and sum by (job) (rate(fairpost_decisions_total{outcome="decided"}[5m])) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} is overloaded"
          description: "It sheds {{ $value | humanizePercentage }} of the requests for a verdict. Clients wait and retry."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostoverloaded"

      - alert: FairpostSlowRelease
        # More than ten minutes of the last hour, which need not be in a row: a quiet cluster has gaps.
        expr: >-
          last_over_time((max by (job) (histogram_quantile(0.99, sum by (job, instance, le) (rate(fairpost_release_seconds_bucket{stage="whole"}[5m])))) > 2)[30m:1m])
          and count_over_time((max by (job) (histogram_quantile(0.99, sum by (job, instance, le) (rate(fairpost_release_seconds_bucket{stage="whole"}[5m])))) > 2)[1h:1m]) > 10
        labels:
          severity: warning
        annotations:
          summary: "Verdicts of {{ $labels.job }} are slow"
          description: "The 99th percentile of verdict latency on one member is {{ $value | humanizeDuration }}."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostslowrelease"

      - alert: FairpostExchangesStuck
        expr: max by (job, instance) (fairpost_oldest_undecided_seconds) > 60
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Exchanges of {{ $labels.job }} stay undecided"
          description: "An exchange in the log of {{ $labels.instance }} has been waiting for a quorum of votes for {{ $value | humanizeDuration }}."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostexchangesstuck"

      - alert: FairpostProofsLost
        expr: >-
          sum by (job) (fairpost_conditions{kind="proofs"}) > max by (job) (fairpost_members - fairpost_quorum)
          and sum by (job) (1 - fairpost_conditions{kind="proofs"}) <= max by (job) (fairpost_members - fairpost_quorum)
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has verdicts without a proof"
          description: "Senders can't get the proofs of decided mails. Keep all backups, and leave old data directories in place."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostproofslost"

      - alert: FairpostProofsMissing
        expr: max by (job, instance) (fairpost_oldest_missing_proof_seconds) > 300
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} is missing the proof of a verdict"
          description: "{{ $labels.instance }} has lacked the threshold signature or quorum certificate of an exchange for {{ $value | humanizeDuration }}. If the other servers were lost now, its sender would get no proof."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostproofsmissing"

      - alert: FairpostShareClosed
        expr: min by (job, instance) (fairpost_share_usable) == 0 unless on (job, instance) fairpost:acknowledged{alarm=~"share-closed|share-bad"}
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} is not signing"
          description: "The key share of {{ $labels.instance }} has been unusable for two minutes: it is locked or invalid, or the server is waiting for other members."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostshareclosed"

      - alert: FairpostShareUsedUp
        expr: max by (job, instance, state) (fairpost_share_state{state="used_up"}) == 1 unless on (job, instance) fairpost:acknowledged{alarm=~"share-closed|share-bad"}
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} has lost the record of what it signed"
          description: "{{ $labels.instance }} was rolled back, or has lost its witness database. Its key share is permanently disabled; a restart does not help."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostshareusedup"

      - alert: FairpostEquivocation
        expr: max by (job, member) (fairpost_convicted) > 0 or max by (job, member) (increase(fairpost_equivocations_total[1h])) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.member }} of {{ $labels.job }} has signed conflicting statements"
          description: "Two signatures of {{ $labels.member }} contradict each other: its identity key is compromised, or it runs modified software."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostequivocation"

      - alert: FairpostMemberBlamed
        expr: max by (job, member) (fairpost_blamed) > 0 unless on (job, member) fairpost:acknowledged{alarm="blamed"}
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.member }} of {{ $labels.job }} is accused of Byzantine behaviour"
          description: "At least one member accuses {{ $labels.member }} of violating the protocol, and asks it for signature shares only as a last resort."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostmemberblamed"

      - alert: FairpostBadShares
        expr: sum by (job, member) (increase(fairpost_invalid_shares_total[15m]) >= 0) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.member }} of {{ $labels.job }} sends invalid signature shares"
          description: "{{ $value | humanize }} signature shares from {{ $labels.member }} failed verification within 15 minutes."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostbadshares"

      - alert: FairpostForks
        expr: sum by (job, instance) (increase(fairpost_forks_total[15m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "The evidence logs of {{ $labels.job }} differ"
          description: "{{ $labels.instance }} received votes for an evidence log that differs from its own. A member is sending conflicting data to different peers."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostforks"

      # One verdict counts for five minutes, so this takes three on a quiet cluster, and more than one short burst.
      - alert: FairpostDirectVerdicts
        expr: >-
          count_over_time((max by (job) (increase(fairpost_direct_verdicts_total[5m])) > 0)[1h:1m]) > 10
          and max by (job) (increase(fairpost_direct_verdicts_total[30m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} decides mails without its log"
          description: "Several times within an hour, mails have needed direct rounds, which are slow. The Raft log has stopped, or a member obstructs it."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostdirectverdicts"

      - alert: FairpostEpochHalfEnded
        expr: max by (job) (fairpost_epoch_half_ended) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A reconfiguration of {{ $labels.job }} is stuck"
          description: "Some servers have signed the end of their epoch, but fewer than a quorum. Mails sealed after that time get no verdict until the reconfiguration completes."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostepochhalfended"

      - alert: FairpostEpochProblem
        expr: max by (job, instance) (fairpost_conditions{kind="epoch"}) > 0 unless on (job, instance) fairpost:acknowledged{alarm="epoch"}
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} reports a problem with its epoch"
          description: "`fairpostctl status` names it. If the epoch starts out of order, mails may have two verdicts."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostepochproblem"

      - alert: FairpostNextServerFails
        expr: max by (job, instance) (increase(fairpost_next_server_ends_total[30m])) > 2
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} can't run the previous or next epoch"
          description: "The current epoch is being served, but the server for the previous or the next one fails repeatedly."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostnextserverfails"

      - alert: FairpostHistoryAtRisk
        expr: min by (job) (fairpost_history_fewest_holders) < max by (job) (fairpost_quorum)
        for: 30m
        labels:
          severity: critical
        annotations:
          summary: "Too few members of {{ $labels.job }} store a past epoch"
          description: "Fewer than a quorum of the current members have a copy of the epoch. Keep the machines of former members running."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairposthistoryatrisk"

      - alert: FairpostEpochNotRetired
        expr: max by (job, instance) (fairpost_epoch_before_until_timestamp_seconds) > 0 < time()
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} is missing the previous epoch's history"
          description: "The last deadline of the previous epoch has passed, and this member still has no copy of its history."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostepochnotretired"

      - alert: FairpostDataDamaged
        expr: max by (job, instance) (fairpost_conditions{kind="damage"}) > 0 unless on (job, instance) fairpost:acknowledged{alarm="damage"}
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} has damaged data"
          description: "`fairpostctl status` says which database is damaged, and whether the server can repair it."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostdatadamaged"

      - alert: FairpostDamageFound
        expr: time() - max by (job, instance) (fairpost_last_damage_timestamp_seconds) < 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} has found damaged data"
          description: "The server may have repaired it, but its disk may be failing. `fairpostctl storage status` shows what was found."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostdamagefound"

      - alert: FairpostScrubOverdue
        expr: max by (job, instance) (increase(fairpost_scrubs_total[2d])) == 0
        for: 5d
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} has completed no scrub for days"
          description: "Damage in its databases could go unnoticed."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostscruboverdue"

      - alert: FairpostLinkDown
        expr: >-
          max by (job, instance, member) (fairpost_peer_unreachable) > 0
          unless on (job, member) label_replace(up == 0, "member", "$1", "instance", "(.*)")
          unless on (job, instance) fairpost:acknowledged{alarm="link"}
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} can't reach {{ $labels.member }}"
          description: "The network between two members is broken. One more failure may stop the cluster."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostlinkdown"

      - alert: FairpostShareBackupStale
        expr: max by (job, instance) (fairpost_share_backup_stale) > 0
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} has no backup of its current key share"
          description: "Every reconfiguration replaces the key shares. A disaster recovery can't use an older backup."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostsharebackupstale"

      - alert: FairpostShareNotErased
        expr: max by (job, instance) (fairpost_share_to_erase) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} has not erased an old key share"
          description: "The share's epoch has ended. Every remaining share of that epoch is still a part of the cluster's key."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostsharenoterased"

      - alert: FairpostSnapshotFork
        expr: sum by (job, instance) (increase(fairpost_snapshot_forks_total[1h])) > 0
        labels:
          severity: critical
        annotations:
          summary: "A snapshot of {{ $labels.job }} contradicts the entries that a server has applied"
          description: "{{ $labels.instance }} rejected a snapshot that contradicts its ledger."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostsnapshotfork"

      - alert: FairpostClockSkew
        expr: >-
          max by (job, instance, member) (abs(fairpost_clock_offset_seconds))
          / on (job, instance) group_left () min by (job, instance) (fairpost_clock_skew_limit_seconds) > 0.25
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Clocks of {{ $labels.job }} differ"
          description: "The clocks of {{ $labels.member }} and {{ $labels.instance }} differ by {{ $value | humanizePercentage }} of the allowed skew. At 100 % one of them stops voting."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostclockskew"

      - alert: FairpostCertificateExpiry
        # A server's certificate is quick to renew; replacing a CA takes much longer.
        expr: >-
          min by (job, instance, kind) (fairpost_certificate_not_after_timestamp_seconds{kind="tls"}) - time() < 30 * 86400
          or min by (job, instance, kind) (fairpost_certificate_not_after_timestamp_seconds{kind="anchor"}) - time() < 365 * 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A certificate of {{ $labels.job }} expires soon"
          description: "A certificate of kind {{ $labels.kind }} on {{ $labels.instance }} expires in {{ $value | humanizeDuration }}."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostcertificateexpiry"

      - alert: FairpostDiskFilling
        # A member that installs a snapshot temporarily has a second copy of the ledger.
        expr: min by (job, instance) (fairpost_disk_free_bytes / fairpost_disk_size_bytes) < 0.33 unless on (job, instance) fairpost:acknowledged{alarm="disk"}
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} of {{ $labels.job }} is filling up"
          description: "The data directory's file system has less than a third free: a snapshot may not fit."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostdiskfilling"

      - alert: FairpostDiskFullSoon
        # A forecast takes one large write for a trend, so none counts while a third of the disk is free. The second
        # one notices a runaway writer, which hardly moves the trend of six hours.
        expr: >-
          min by (job, instance) (predict_linear(fairpost_disk_free_bytes[6h], 86400) - fairpost_disk_mark_bytes) < 0
          unless min by (job, instance) (fairpost_disk_free_bytes / fairpost_disk_size_bytes) >= 0.33
          or min by (job, instance) (predict_linear(fairpost_disk_free_bytes[30m], 3600) - fairpost_disk_mark_bytes) < 0
          unless min by (job, instance) (fairpost_disk_free_bytes / fairpost_disk_size_bytes) >= 0.33
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} will start rejecting new exchanges within a day"
          description: "The disk of {{ $labels.instance }} is filling up. All servers grow at the same rate, so check all of them."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostdiskfullsoon"

      - alert: FairpostDiskFull
        expr: max by (job, instance) (fairpost_disk_full) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} rejects new exchanges: its disk is full"
          description: "{{ $labels.instance }} still serves verdicts and proofs. Free up disk space; it then recovers automatically."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostdiskfull"

      - alert: FairpostRejectedSpike
        # Requests that come too early, or while there is no quorum, are not misuse. Quorum loss and overload have their
        # own alerts.
        expr: >-
          sum by (job, instance, reason) (rate(fairpost_rejections_total{reason!~"undecided|unavailable|disk_full"}[5m])) > 5
          unless on (job, instance, reason) label_replace(
          rate(fairpost_admission_requests_total{outcome="shed"}[5m]) > 0, "reason", "overloaded", "", "")
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} rejects many requests"
          description: "{{ $value | humanize }} requests per second are rejected with reason {{ $labels.reason }}."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostrejectedspike"
