{{- $isShared := and .Values.databaseSecretName (hasPrefix "s3://" (.Values.config.files | default "")) }}
{{- if and (gt (int .Values.replicas) 1) (not $isShared) }}
{{- fail "several replicas must share their data: set databaseSecretName, and config.files to s3://…" }}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "fairpost.metadata" . | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  {{- include "fairpost.statefulSet" . | nindent 2 }}
      containers:
        - name: gateway
          {{- include "gateway.container" . | nindent 10 }}
          {{- if .Values.maintenance }}
          {{- include "fairpost.maintenance" . | nindent 10 }}
          {{- else }}
          command: [fairpost-gateway, run]
          # Requests keep arriving until every node and ingress has learnt that the pod is stopping.
          lifecycle:
            preStop:
              exec: {command: [sleep, "5"]}
          ports:
            {{- range $name, $port := include "gateway.ports" . | fromYaml }}
            - {name: {{ $name }}, containerPort: {{ $port }}}
            {{- end }}
            - {name: metrics, containerPort: 7600}
          # Up to an hour, for a migration of the database.
          startupProbe:
            httpGet: {path: /metrics, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
            failureThreshold: 720
          # Not /healthz: a restart does not help against a database that is down.
          livenessProbe:
            httpGet: {path: /metrics, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /healthz, port: metrics}
            timeoutSeconds: 6
          {{- end }}
      {{- include "gateway.volumes" . | nindent 6 }}
