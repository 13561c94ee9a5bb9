{{- $clusters := list }}
{{- range $name, $cluster := .Values.clusters }}
  {{- $weight := int64 (dig "weight" 1 $cluster) }}
  {{- $entry := dict "name" $name "trust" (printf "%s.trust" $name) "weight" $weight }}
  {{- $clusters = append $clusters (merge $entry (pick $cluster "operators" "published_at")) }}
{{- end }}
{{- $own := dict
  "clusters" $clusters
  "data" "/var/lib/fairpost-gateway/data"
  "keys" "/etc/fairpost-gateway/keys/gateway.key"
  "authority" "/etc/fairpost-gateway/keys"
  "pickup" (dict "authority" "/etc/fairpost-gateway/pickup-ca")
  "metrics_listen" (printf "%s:7600" .Values.listenAddress)
  "metrics_remote" true
}}
{{- range $name, $port := include "gateway.ports" . | fromYaml }}
  {{- $address := printf "%s:%v" $.Values.listenAddress $port }}
  {{- if eq $name "inbound" }}
    {{- $_ := merge $own (dict "submission" (dict "inbound_listen" $address)) }}
  {{- else }}
    {{- $_ := merge $own (dict $name (dict "listen" $address)) }}
  {{- end }}
{{- end }}
{{- range list "api" "directory" "portal" }}
  {{- if and (hasKey $.Values.config .) (not (get $.Values.listeners .)) }}
    {{- fail (printf "config.%s requires listeners.%s=true" . .) }}
  {{- end }}
{{- end }}
{{- if and .Values.listeners.connector (not (dig "connector" "host" "" .Values.config)) }}
  {{- fail "listeners.connector requires config.connector.host" }}
{{- end }}
{{- if not (or .Values.config.relay.address .Values.config.relay.host) }}
  {{- fail "set config.relay.address or config.relay.host" }}
{{- end }}
{{- if and .Values.listeners.inbound (not .Values.config.relay.inbound_address) }}
  {{- fail "listeners.inbound requires config.relay.inbound_address" }}
{{- end -}}
apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "fairpost.metadata" . | nindent 2 }}
data:
  gateway.toml: |
    {{- include "fairpost.toml" (list .Values.config $own) | nindent 4 }}
# As bytes, so that a file works in whatever encoding it was saved.
binaryData:
  {{- range $name, $cluster := .Values.clusters }}
  {{ $name }}.trust: {{ b64enc $cluster.trust }}
  {{- end }}
