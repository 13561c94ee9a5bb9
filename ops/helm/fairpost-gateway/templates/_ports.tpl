{{/* The listeners that run, other than metrics, with their ports. */}}
{{- define "gateway.ports" -}}
submission: 10025
pickup: 10080
{{- range $name, $port := dict "inbound" 10027 "connector" 10029 "directory" 10081 "api" 10082 "portal" 10083 }}
{{- if get $.Values.listeners $name }}
{{ $name }}: {{ $port }}
{{- end }}
{{- end }}
{{- end }}
