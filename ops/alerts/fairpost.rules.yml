# Alerts for Prometheus. Jobs that scrape Fairpost have names that begin with fairpost, one for each cluster: see
# ops/prometheus/prometheus.yml.
#
# severity: critical wakes somebody, warning waits for the morning. Each runbook_url leads to the alert's section in the manual, as the Debian
# package installs it. If you serve that page elsewhere, name its address in Prometheus's configuration, as `fairpost_incidents` under
# `external_labels`.
#
# A compromised member can serve any number, and any labels but job and instance. So each of them counts once, and each expression names the
# labels that it keeps: two series of one member that differ in nothing but their severity would end the rule for all members.
groups:
  - name: fairpost
    rules:
      # Alarms of a member of which operators know: `fairpostctl alarm acknowledge`. More than f members must say so, and the label `instance` must
      # be the member's name, as in the examples.
      - record: fairpost:acknowledged
        expr: >-
          label_replace(
          count by (job, member, alarm) (max by (job, instance, member, alarm) (fairpost_alarm_acknowledged_until_timestamp_seconds) > time())
          >= on (job) group_left () max by (job) (2 * fairpost_quorum - fairpost_members),
          "instance", "$1", "member", "(.*)")

      # How many members don't sign, and operators know of it.
      - record: fairpost:known_away
        expr: >-
          count by (job) (
          max by (job, instance) (fairpost:acknowledged{alarm=~"no-answer|not-ready|share-closed|share-bad"})
          unless on (job, instance) max by (job, instance) (fairpost_signing) == 1)

      - alert: FairpostMemberDown
        expr: min by (job, instance) (up{job=~"fairpost.*"}) == 0 unless on (job, instance) fairpost:acknowledged{alarm="no-answer"}
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} is down"
          description: "Prometheus has not got the metrics of {{ $labels.instance }} for two minutes: its process, its machine or the way there is down."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostmemberdown"

      - alert: FairpostNotReady
        expr: min by (job, instance) (fairpost_ready) == 0 unless on (job, instance) fairpost:acknowledged{alarm=~"not-ready|share-closed|share-bad"}
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} is not ready"
          description: "{{ $labels.instance }} runs, and would answer no request: it knows no leader, its share does not work, its clock is wrong, its disk takes no writes, or it is drained."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostnotready"

      - alert: FairpostRestarts
        # It is ready a second after each start, so that nothing else holds for long enough.
        expr: max by (job, instance) (changes(fairpost_start_time_seconds[30m])) > 2
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} starts again and again"
          description: "{{ $labels.instance }} has started {{ $value }} times within half an hour: something ends it, and it comes back."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostrestarts"

      - alert: FairpostQuorumMarginZero
        # Operators may know of all members that don't sign: then the next failure is loud. A cluster whose quorum is all of it never has a margin. Where no member answers, none signs, and the quorum is what it was
        # within the last day.
        expr: >-
          (sum by (job) (max by (job, instance) (fairpost_signing == bool 1)) or count by (job) (up{job=~"fairpost.*"}) * 0)
          - max by (job) (last_over_time(fairpost_quorum[1d])) <= 0
          and max by (job) (last_over_time(fairpost_members[1d]) - last_over_time(fairpost_quorum[1d])) > 0
          unless on (job) (
          sum by (job) (max by (job, instance) (fairpost_signing == bool 1)) >= max by (job) (fairpost_quorum)
          and sum by (job) (max by (job, instance) (fairpost_signing == bool 1)) + fairpost:known_away >= max by (job) (fairpost_members))
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} stands no further failure"
          description: "{{ $labels.job }} has {{ $value }} members that sign more than a verdict takes. At 0 the next failure stops it, below 0 it gives no verdicts."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostquorummarginzero"

      - alert: FairpostNoLeader
        expr: min by (job, instance) (fairpost_has_leader) == 0
        for: 30s
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} knows no leader"
          description: "{{ $labels.instance }} has known no leader for half a minute. If all members say so, nothing is decided."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostnoleader"

      - alert: FairpostLeaderChanges
        expr: max by (job) (increase(fairpost_leader_changes_total[15m])) > 3
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} changes its leader again and again"
          description: "{{ $value | humanize }} changes of leader within 15 minutes. Each one delays all requests by about a second."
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
          description: "One of 100 synced writes takes {{ $value | humanizeDuration }} or longer. Every verdict waits for such writes on several members."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostslowfsync"

      - alert: FairpostOverloaded
        # Without a quorum requests are shed as well, which has alerts of its own.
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
        expr: max by (job) (histogram_quantile(0.99, sum by (job, instance, le) (rate(fairpost_release_seconds_bucket{stage="whole"}[5m])))) > 2
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "Verdicts of {{ $labels.job }} are slow"
          description: "One of 100 verdicts of a member takes {{ $value | humanizeDuration }} or longer."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostslowrelease"

      - alert: FairpostExchangesStuck
        expr: max by (job, instance) (fairpost_oldest_undecided_seconds) > 60
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "Exchanges of {{ $labels.job }} stay undecided"
          description: "{{ $labels.instance }} has known for {{ $value | humanizeDuration }} of an exchange that was ordered, and lacks votes."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostexchangesstuck"

      - alert: FairpostProofsMissing
        expr: max by (job, instance) (fairpost_oldest_missing_proof_seconds) > 300
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} can't prove all verdicts alone"
          description: "{{ $labels.instance }} has lacked the token or the certificate of an exchange for {{ $value | humanizeDuration }}. If the other servers were lost now, its sender would get no proof."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostproofsmissing"

      - alert: FairpostShareClosed
        expr: min by (job, instance) (fairpost_share_usable) == 0 unless on (job, instance) fairpost:acknowledged{alarm=~"share-closed|share-bad"}
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} signs nothing"
          description: "The share of {{ $labels.instance }} has not worked for two minutes: it is closed or bad, or the node waits for other members."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostshareclosed"

      - alert: FairpostShareUsedUp
        expr: max by (job, instance, state) (fairpost_share_state{state="used_up"}) == 1 unless on (job, instance) fairpost:acknowledged{alarm=~"share-closed|share-bad"}
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} has forgotten what it signed"
          description: "{{ $labels.instance }} was rolled back, or has lost its witness store. It signs nothing any more, and no restart helps."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostshareusedup"

      - alert: FairpostEquivocation
        expr: max by (job, member) (fairpost_convicted) > 0 or max by (job, member) (increase(fairpost_equivocations_total[1h])) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.member }} of {{ $labels.job }} has signed what contradicts itself"
          description: "Two signatures of {{ $labels.member }} contradict each other: its identity key is in other hands, or its program is not Fairpost's."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostequivocation"

      - alert: FairpostMemberBlamed
        expr: max by (job, member) (fairpost_blamed) > 0 unless on (job, member) fairpost:acknowledged{alarm="blamed"}
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.member }} of {{ $labels.job }} is blamed"
          description: "At least one member blames {{ $labels.member }} for something that no honest member does, and asks it last for shares."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostmemberblamed"

      - alert: FairpostBadShares
        expr: sum by (job, member) (increase(fairpost_invalid_shares_total[15m]) >= 0) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.member }} of {{ $labels.job }} gives bad shares"
          description: "{{ $value | humanize }} shares of {{ $labels.member }} within 15 minutes have not verified."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostbadshares"

      - alert: FairpostForks
        expr: sum by (job, instance) (increase(fairpost_forks_total[15m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "The evidence logs of {{ $labels.job }} differ"
          description: "{{ $labels.instance }} got votes on another evidence log than its own. A member shows different things to different members."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostforks"

      - alert: FairpostEpochHalfEnded
        expr: max by (job) (fairpost_epoch_half_ended) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "A change of {{ $labels.job }} hangs"
          description: "Some servers have signed that their epoch ends, and too few others have. What is sealed after that is not decided."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostepochhalfended"

      - alert: FairpostNextServerFails
        expr: max by (job, instance) (increase(fairpost_next_server_ends_total[30m])) > 2
        labels:
          severity: warning
        annotations:
          summary: "An epoch other than the current one fails at {{ $labels.instance }} of {{ $labels.job }}"
          description: "The current epoch is served. The previous or the next one fails again and again."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostnextserverfails"

      - alert: FairpostHistoryAtRisk
        expr: min by (job) (fairpost_history_fewest_holders) < max by (job) (fairpost_quorum)
        for: 30m
        labels:
          severity: critical
        annotations:
          summary: "Too few members of {{ $labels.job }} hold a past epoch"
          description: "Less than a quorum of the current members holds it. Keep the machines of former members running."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairposthistoryatrisk"

      - alert: FairpostEpochNotRetired
        expr: max by (job, instance) (fairpost_epoch_before_until_timestamp_seconds) > 0 < time()
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} lacks the epoch before"
          description: "The last deadline of the epoch before is over, and this member still does not hold its history."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostepochnotretired"

      - alert: FairpostShareNotErased
        expr: max by (job, instance) (fairpost_share_to_erase) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} has not erased its share"
          description: "Its epoch is over. Each share of that epoch that is left is a part of the cluster's key."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostsharenoterased"

      - alert: FairpostNewEra
        expr: max by (job) (fairpost_era) > min_over_time(max by (job) (fairpost_era)[1h:15s])
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} stood still, and has begun its log anew"
          description: "Nothing was decided for a while, although enough servers were there. It was era {{ $value }} that began."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostnewera"

      - alert: FairpostSnapshotFork
        expr: sum by (job, instance) (increase(fairpost_snapshot_forks_total[1h])) > 0
        labels:
          severity: critical
        annotations:
          summary: "A snapshot of {{ $labels.job }} contradicts what a quorum has signed"
          description: "{{ $labels.instance }} was sent a snapshot that contradicts its ledger, and has refused it."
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
          description: "The clocks of {{ $labels.member }} and {{ $labels.instance }} differ by {{ $value | humanizePercentage }} of what the view allows. At 100 % one of them does not vote any more."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostclockskew"

      - alert: FairpostCertificateExpiry
        # A server's is renewed in a moment. An authority's end may take a new cluster.
        expr: >-
          min by (job, instance, kind) (fairpost_certificate_not_after_timestamp_seconds{kind="tls"}) - time() < 30 * 86400
          or min by (job, instance, kind) (fairpost_certificate_not_after_timestamp_seconds{kind="anchor"}) - time() < 365 * 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "A certificate of {{ $labels.job }} ends soon"
          description: "The certificate of kind {{ $labels.kind }} that {{ $labels.instance }} has ends in {{ $value | humanizeDuration }}."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostcertificateexpiry"

      - alert: FairpostDiskFilling
        # A member that takes a snapshot has a second ledger beside the first for a while.
        expr: >-
          min by (job, instance) (fairpost_disk_free_bytes / fairpost_disk_size_bytes) < 0.33 unless on (job, instance) fairpost:acknowledged{alarm="disk"}
          or min by (job, instance) (predict_linear(fairpost_disk_free_bytes[6h], 86400)) < 0 unless on (job, instance) fairpost:acknowledged{alarm="disk"}
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.instance }} of {{ $labels.job }} fills"
          description: "The file system of the data folder is full within a day if it goes on like this, or has less than a third left: a snapshot may not fit."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostdiskfilling"

      - alert: FairpostDiskFullSoon
        expr: min by (job, instance) (predict_linear(fairpost_disk_free_bytes[6h], 86400) - fairpost_disk_mark_bytes) < 0
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} will take no new exchanges within a day"
          description: "The disk of {{ $labels.instance }} fills. Servers fill alike: see to all of them."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostdiskfullsoon"

      - alert: FairpostDiskFull
        expr: max by (job, instance) (fairpost_disk_full) > 0
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} takes no new exchanges: its disk is full"
          description: "{{ $labels.instance }} goes on giving verdicts and proofs. Make room on its disk: it goes on by itself."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostdiskfull"

      - alert: FairpostRejectedSpike
        # Asking too early, and while there is no quorum, are no one's misuse; the latter has alerts of its own.
        # So has overload.
        expr: >-
          sum by (job, instance, reason) (rate(fairpost_rejections_total{reason!~"undecided|unavailable|disk_full"}[5m])) > 5
          unless on (job, instance, reason) label_replace(
          rate(fairpost_admission_requests_total{outcome="shed"}[5m]) > 0, "reason", "overloaded", "", "")
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.instance }} of {{ $labels.job }} rejects many requests"
          description: "{{ $value | humanize }} requests a second are rejected as {{ $labels.reason }}."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostrejectedspike"
