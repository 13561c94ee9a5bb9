{{- /*
Lets the job in setup.yaml create the database, from the installation until the first upgrade, whose hook deletes it. A
rollback to revision 1 runs that job again, but not these hooks, so it replaces no lost database with an empty one.
*/ -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "fairpost.name" . }}-setup
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "fairpost.labels" . | nindent 4 }}
  annotations:
    {{- if .Release.IsInstall }}
    helm.sh/hook: pre-install
    {{- else }}
    helm.sh/hook: pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
    {{- end }}
data:
  IS_INSTALLATION: {{ quote .Release.IsInstall }}
