{{- /*
Creates the database, once. An init container would do that again on a lost volume, and a hook would have to run before
the volume exists, or after `--wait` has given up. An installation for maintenance is one for a restore.
*/}}
{{- if and .Release.IsInstall (not .Values.maintenance) (not (include "gateway.isVolumeExclusive" .)) -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "fairpost.name" . }}-setup
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "fairpost.labels" . | nindent 4 }}
spec:
  backoffLimit: 20
  template:
    metadata:
      # Not the chart's labels, which the policies and the Service select.
      labels:
        app.kubernetes.io/component: setup
    spec:
      restartPolicy: OnFailure
      {{- include "fairpost.pod" . | nindent 6 }}
      {{- if not .Values.databaseSecretName }}
      # The volume can be mounted on only one node.
      affinity:
        podAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "fairpost.selector" . | nindent 18 }}
      {{- end }}
      containers:
        - name: setup
          command: [sh, -c, 'test "$IS_INSTALLATION" != true || exec fairpost-gateway migrate']
          envFrom:
            - configMapRef: {name: {{ include "fairpost.name" . }}-setup, optional: true}
          {{- include "gateway.container" . | nindent 10 }}
      {{- include "gateway.volumes" . | nindent 6 }}
        - name: data
          {{- if .Values.databaseSecretName }}
          emptyDir: {}
          {{- else }}
          persistentVolumeClaim: {claimName: data-{{ include "fairpost.name" . }}-0}
          {{- end }}
{{- end }}
