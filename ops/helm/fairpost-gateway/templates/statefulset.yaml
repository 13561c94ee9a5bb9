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
          workingDir: /var/lib/fairpost-gateway
          {{- include "fairpost.server" . | nindent 10 }}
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
          {{- if .Values.maintenance }}
          {{- include "fairpost.maintenance" . | nindent 10 }}
          {{- else }}
          {{- if and .Values.requireData (not .Values.databaseSecretName) }}
          command:
            - sh
            - -c
            - |
              test -s /var/lib/fairpost-gateway/data/gateway.db && exec fairpost-gateway run
              echo "The database is missing. Set maintenance=true and restore a backup, or set requireData=false." >&2
              exit 1
          {{- else }}
          command: [fairpost-gateway, run]
          {{- end }}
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
          volumeMounts:
            - {name: config, mountPath: /etc/fairpost-gateway/config, readOnly: true}
            - {name: keys, mountPath: /etc/fairpost-gateway/keys, readOnly: true}
            - {name: pickup-ca, mountPath: /etc/fairpost-gateway/pickup-ca, readOnly: true}
            - {name: data, mountPath: /var/lib/fairpost-gateway}
            - {name: tmp, mountPath: /tmp}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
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
        {{- toYaml . | nindent 8 }}
        {{- end }}
