apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "fairpost.metadata" . | nindent 2 }}
spec:
  # Not configurable: a second pod would be a second server with the same identity.
  replicas: 1
  {{- include "fairpost.statefulSet" . | nindent 2 }}
      containers:
        - name: fairpostd
          {{- include "fairpost.server" . | nindent 10 }}
            - {name: FAIRPOSTD_CONFIG, value: /etc/fairpost/config/fairpostd.toml}
            {{- with .Values.log.filter }}
            - {name: FAIRPOSTD_LOG, value: {{ quote . }}}
            {{- end }}
            - {name: FAIRPOSTD_LOG_FORMAT, value: {{ quote .Values.log.format }}}
          {{- if .Values.maintenance }}
          {{- include "fairpost.maintenance" . | nindent 10 }}
          {{- else }}
          command: [fairpostd, run]
          ports:
            - {name: grpc, containerPort: 7400}
            - {name: metrics, containerPort: 7500}
          # /livez answers from the start of the process, so a long recovery needs no startup probe.
          livenessProbe:
            httpGet: {path: /livez, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            periodSeconds: 5
            timeoutSeconds: 5
          {{- end }}
          volumeMounts:
            - {name: config, mountPath: /etc/fairpost/config, readOnly: true}
            - {name: keys, mountPath: /etc/fairpost/keys, readOnly: true}
            - {name: data, mountPath: /var/lib/fairpost}
            - {name: tmp, mountPath: /tmp}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: config
          configMap: {name: {{ include "fairpost.name" . }}}
        - name: keys
          secret: {secretName: {{ quote .Values.secretName }}, defaultMode: 0440}
        - name: tmp
          emptyDir: {medium: Memory, sizeLimit: 64Mi}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
