{{/* What the gateways share with the job that creates their database. */}}
{{- define "gateway.container" -}}
workingDir: /var/lib/fairpost-gateway
{{ include "fairpost.server" . }}
  - {name: FAIRPOST_GATEWAY_CONFIG, value: /etc/fairpost-gateway/config/gateway.toml}
  {{- with .Values.log.filter }}
  - {name: FAIRPOST_GATEWAY_LOG, value: {{ quote . }}}
  {{- end }}
  - {name: FAIRPOST_GATEWAY_LOG_FORMAT, value: {{ quote .Values.log.format }}}
  - {name: AWS_SHARED_CREDENTIALS_FILE, value: /etc/fairpost-gateway/keys/s3.credentials}
  {{- with .Values.databaseSecretName }}
  - name: FAIRPOST_GATEWAY_DATABASE
    valueFrom:
      secretKeyRef: {name: {{ quote . }}, key: url}
  {{- end }}
volumeMounts:
  - {name: config, mountPath: /etc/fairpost-gateway/config, readOnly: true}
  - {name: keys, mountPath: /etc/fairpost-gateway/keys, readOnly: true}
  - {name: pickup-ca, mountPath: /etc/fairpost-gateway/pickup-ca, readOnly: true}
  - {name: data, mountPath: /var/lib/fairpost-gateway}
  - {name: tmp, mountPath: /tmp}
  {{- with .Values.extraVolumeMounts }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{- define "gateway.volumes" -}}
volumes:
  - name: config
    configMap: {name: {{ include "fairpost.name" . }}}
  - name: keys
    secret: {secretName: {{ quote .Values.secretName }}, defaultMode: 0440}
  - name: pickup-ca
    secret: {secretName: {{ .Values.pickupSecretName | default .Values.secretName | quote }}, defaultMode: 0440}
  - name: tmp
    emptyDir: {sizeLimit: {{ .Values.tmpSize }}}
  {{- with .Values.extraVolumes }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{/* Empty unless the database is on a volume that no second pod can mount. */}}
{{- define "gateway.isVolumeExclusive" -}}
{{- if and (eq .Values.storage.accessMode "ReadWriteOncePod") (not .Values.databaseSecretName) }}true{{ end -}}
{{- end }}
