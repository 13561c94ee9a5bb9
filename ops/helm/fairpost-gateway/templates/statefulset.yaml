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
          command: [fairpost-gateway, run]
          {{- include "fairpost.container" . | nindent 10 }}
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
