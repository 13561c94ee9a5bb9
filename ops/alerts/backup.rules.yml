# For the nightly job of docs/operating/backup.md, whose file node_exporter's textfile collector reads.
groups:
  - name: fairpost-backup
    rules:
      - alert: FairpostBackupOverdue
        expr: time() - evidence_backup_success_timestamp_seconds > 26 * 3600 or absent(evidence_backup_success_timestamp_seconds)
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: "No backup of Fairpost's evidence has succeeded for a day"
          description: "A disaster recovery would lose the proofs since the last one. Read the output of the nightly job."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostbackupoverdue"

      - alert: FairpostBackupRepaired
        expr: max_over_time(evidence_backup_repaired_files[1d]) > 0
        labels:
          severity: warning
        annotations:
          summary: "Files of Fairpost's evidence backup were damaged or missing"
          description: "The nightly job has fetched their records again. Its output names the cause, which may be a failing disk."
          runbook_url: "{{ with $externalLabels.fairpost_incidents }}{{ . }}{{ else }}file:///usr/share/doc/fairpost/incidents.md{{ end }}#fairpostbackuprepaired"
