{{- $own := dict
  "name" .Values.name
  "listen" (printf "%s:7400" .Values.listenAddress)
  "metrics_listen" (printf "%s:7500" .Values.listenAddress)
  "metrics_remote" true
  "identity" "/etc/fairpost/keys/identity.key"
  "tls" "/etc/fairpost/keys/tls.pem"
  "proposal" "cluster.proposal"
  "data" "/var/lib/fairpost/data"
  "share" "/var/lib/fairpost/share.toml"
  "trust" "/var/lib/fairpost/cluster.trust"
}}
{{- if eq (empty .Values.proposal) (empty .Values.joins) }}
{{- fail "give exactly one of --set-file proposal=cluster.proposal and --set-file joins=cluster.trust" }}
{{- end }}
{{- if .Values.joins }}
{{- /* Only a recovery has cluster.change here. Otherwise `fairpostctl change apply` sends it. */}}
{{- $_ := set $own "joins" (dict "change" "cluster.change" "trust" "before.trust") }}
{{- end }}
{{- if .Values.recovery }}
{{- if not .Values.joins }}
{{- fail "recovery requires --set-file joins=cluster.trust --set proposal=" }}
{{- end }}
{{- /* On the volume, where the server can erase the old key share. */}}
{{- $_ := set $own.joins "share" "/var/lib/fairpost/before.share.toml" }}
{{- end -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "fairpost.metadata" . | nindent 2 }}
data:
  fairpostd.toml: |
    {{- include "fairpost.toml" (list .Values.config $own) | nindent 4 }}
# As bytes, so that the file works in whatever encoding it was saved.
binaryData:
  {{- with .Values.joins }}
  before.trust: {{ b64enc . }}
  {{- else }}
  cluster.proposal: {{ b64enc .Values.proposal }}
  {{- end }}
  {{- with .Values.recovery }}
  cluster.change: {{ b64enc . }}
  {{- end }}
