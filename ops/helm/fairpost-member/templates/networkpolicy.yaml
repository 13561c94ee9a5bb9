{{- if .Values.networkPolicy.enabled }}
{{- include "fairpost.networkPolicy" . }}
    - ports:
        - {port: grpc, protocol: TCP}
      {{- with .Values.networkPolicy.grpcFrom }}
      from:
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
