# Internal only: neither LMTP nor HTTP has TLS.
apiVersion: v1
kind: Service
metadata:
  {{- include "fairpost.metadata" . | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: ClusterIP
  ipFamilyPolicy: {{ .Values.service.ipFamilyPolicy }}
  selector:
    {{- include "fairpost.selector" . | nindent 4 }}
  ports:
    {{- range $name, $port := include "gateway.ports" . | fromYaml }}
    - {name: {{ $name }}, port: {{ $port }}, targetPort: {{ $name }}}
    {{- end }}
