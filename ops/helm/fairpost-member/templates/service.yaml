{{- $service := .Values.service -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "fairpost.metadata" . | nindent 2 }}
  {{- with $service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $service.type }}
  ipFamilyPolicy: {{ $service.ipFamilyPolicy }}
  {{- if ne $service.type "ClusterIP" }}
  externalTrafficPolicy: {{ $service.externalTrafficPolicy }}
  {{- end }}
  # A member becomes ready only after its peers have reached it: for the ceremony, to join, and to elect a leader.
  publishNotReadyAddresses: true
  selector:
    {{- include "fairpost.selector" . | nindent 4 }}
  ports:
    - name: grpc
      port: {{ $service.port }}
      targetPort: grpc
      {{- if and $service.nodePort (eq $service.type "NodePort") }}
      nodePort: {{ $service.nodePort }}
      {{- end }}
