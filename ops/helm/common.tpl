{{/* Templates for both charts. Each symlinks this file and its rules in ops/alerts; `helm package` embeds them. */}}

{{- define "fairpost.name" -}}
{{- $name := ternary .Release.Name (printf "%s-%s" .Release.Name .Chart.Name) (contains "fairpost" .Release.Name) -}}
{{- /* A StatefulSet's name has to leave room for its revision hash in a label. */ -}}
{{- $name | trunc 52 | trimSuffix "-" -}}
{{- end }}

{{- define "fairpost.selector" -}}
app.kubernetes.io/name: {{ .Chart.Name }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "fairpost.labels" -}}
{{ include "fairpost.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end }}

{{- define "fairpost.metadata" -}}
name: {{ include "fairpost.name" . }}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "fairpost.labels" . | nindent 2 }}
{{- end }}

{{/*
Prepares a map for TOML, in place. Helm reads every number as a float, which the programs reject, and keeps a null
unless it replaces a default.
*/}}
{{- define "fairpost.normalize" -}}
{{- range $key, $value := . -}}
  {{- if kindIs "map" $value -}}
    {{- include "fairpost.normalize" $value -}}
  {{- else if kindIs "invalid" $value -}}
    {{- $_ := unset $ $key -}}
  {{- else if and (kindIs "float64" $value) (eq (floor $value) $value) -}}
    {{- $_ := set $ $key (int64 $value) -}}
  {{- end -}}
{{- end -}}
{{- end }}

{{/* The user's `config` with the chart's own keys, as TOML. Arguments: both maps. */}}
{{- define "fairpost.toml" -}}
{{- $config := mustMergeOverwrite (deepCopy (first .)) (last .) -}}
{{- include "fairpost.normalize" $config -}}
{{- toToml $config -}}
{{- end }}

{{/* A StatefulSet's spec, up to the pod's containers. */}}
{{- define "fairpost.statefulSet" -}}
serviceName: {{ include "fairpost.name" . }}-metrics
# OrderedReady would never replace a pod that isn't ready, such as one with a wrong configuration.
podManagementPolicy: Parallel
selector:
  matchLabels:
    {{- include "fairpost.selector" . | nindent 4 }}
volumeClaimTemplates:
  - metadata:
      name: data
      {{- if eq .Chart.Name "fairpost-member" }}
      labels:
        velero.io/exclude-from-backup: "true"
      {{- end }}
    spec:
      accessModes: [{{ .Values.storage.accessMode }}]
      {{- with .Values.storage.className }}
      storageClassName: {{ quote . }}
      {{- end }}
      resources:
        requests:
          storage: {{ .Values.storage.size }}
template:
  metadata:
    labels:
      {{- include "fairpost.labels" . | nindent 6 }}
    annotations:
      checksum/config: {{ include (print .Template.BasePath "/configmap.yaml") . | sha256sum | quote }}
      {{- $annotations := deepCopy (.Values.podAnnotations | default dict) }}
      {{- if eq .Chart.Name "fairpost-member" }}
      {{- /* Velero's file system backup reads this, and not the claim's label. */}}
      {{- $key := "backup.velero.io/backup-volumes-excludes" }}
      {{- $_ := set $annotations $key (list "data" (get $annotations $key) | compact | uniq | join ",") }}
      {{- end }}
      {{- with $annotations }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
  spec:
    {{- include "fairpost.pod" . | nindent 4 }}
    {{- with .Values.affinity }}
    affinity:
      {{- toYaml . | nindent 6 }}
    {{- end }}
{{- end }}

{{/* The fields that all pods share. */}}
{{- define "fairpost.pod" -}}
{{- if not .Values.group }}
{{- fail "group must be a number: on OpenShift, the first one in the namespace's annotation supplemental-groups" }}
{{- end -}}
automountServiceAccountToken: false
enableServiceLinks: false
terminationGracePeriodSeconds: 60
securityContext:
  runAsNonRoot: true
  {{- with .Values.user }}
  runAsUser: {{ int64 . }}
  runAsGroup: {{ int64 $.Values.group }}
  {{- end }}
  fsGroup: {{ int64 .Values.group }}
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
{{- range $key := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with get $.Values $key }}
{{ dict $key . | toYaml }}
{{- end }}
{{- end }}
{{- end }}

{{/* The fields that all containers share. */}}
{{- define "fairpost.container" -}}
{{- with .Values.image -}}
image: "{{ .repository }}:{{ .tag | default $.Chart.AppVersion }}{{ with .digest }}@{{ . }}{{ end }}"
imagePullPolicy: {{ .pullPolicy }}
{{- end }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{/* The fields that both servers' containers share. It ends inside `env`, which the caller continues. */}}
{{- define "fairpost.server" -}}
{{ include "fairpost.container" . }}
resources:
  {{- toYaml .Values.resources | nindent 2 }}
env:
  # fsGroup gives this group access to the secrets and to everything on the volume.
  - {name: FAIRPOST_SECRETS_GROUP, value: "{{ int64 .Values.group }}"}
  {{- if .Values.maintenance }}
  # The manual's restore and recovery refuse to run without this.
  - {name: MAINTENANCE, value: "true"}
  {{- end }}
  {{- with .Values.extraEnv }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end }}

{{/*
Replaces a server's command, ports and probes. Without probes the pod is ready, so that the rollout reaches every
replica. Without ports no Service leads to it.
*/}}
{{- define "fairpost.maintenance" -}}
command: [sh, -c, "echo The server is stopped while maintenance=true.; trap 'exit 0' TERM; sleep 2147483647 & wait"]
{{- end }}

{{/* A network policy's rule. Arguments: peers and port names. No peers give no rule: an empty `from` admits all. */}}
{{- define "fairpost.ingress" -}}
{{- if and (first .) (last .) }}
- from:
    {{- toYaml (first .) | nindent 4 }}
  ports:
    {{- range last . }}
    - {port: {{ . }}, protocol: TCP}
    {{- end }}
{{- end }}
{{- end }}

{{/* A network policy up to its ingress rules, which the caller continues. */}}
{{- define "fairpost.networkPolicy" -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  {{- include "fairpost.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "fairpost.selector" . | nindent 6 }}
  {{- with .Values.networkPolicy.egress }}
  policyTypes: [Ingress, Egress]
  egress:
    {{- toYaml . | nindent 4 }}
  {{- else }}
  policyTypes: [Ingress]
  {{- end }}
  ingress:
    {{- include "fairpost.ingress" (list .Values.networkPolicy.metricsFrom (list "metrics")) | indent 4 }}
{{- end }}

{{/*
The metrics Service, the ServiceMonitor and the alert rules. Arguments: `root`; the `port`; the label `instance`, or
none for the pod's name; and `down`, the name of the alert that fires when the target is down.
*/}}
{{- define "fairpost.monitoring" -}}
{{- $root := .root -}}
{{- $monitoring := $root.Values.monitoring -}}
# Headless and separate, so that a load balancer never exposes the metrics.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "fairpost.name" $root }}-metrics
  namespace: {{ $root.Release.Namespace | quote }}
  labels:
    {{- include "fairpost.labels" $root | nindent 4 }}
    app.kubernetes.io/component: metrics
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    {{- include "fairpost.selector" $root | nindent 4 }}
  ports:
    - {name: metrics, port: {{ .port }}, targetPort: metrics}
{{- if $monitoring.enabled }}
{{- if and $root.Values.networkPolicy.enabled (not $root.Values.networkPolicy.metricsFrom) }}
{{- fail "the network policy would block Prometheus: name it in networkPolicy.metricsFrom" }}
{{- end }}
{{- $metadata := include "fairpost.metadata" $root | fromYaml }}
{{- $_ := merge $metadata.labels $monitoring.labels }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- toYaml $metadata | nindent 2 }}
spec:
  selector:
    matchLabels:
      {{- include "fairpost.selector" $root | nindent 6 }}
      app.kubernetes.io/component: metrics
  endpoints:
    - port: metrics
      interval: 15s
      # Alerts and dashboards select by these two labels.
      relabelings:
        - {action: replace, targetLabel: job, replacement: {{ quote $monitoring.job }}}
        {{- with .instance }}
        - {action: replace, targetLabel: instance, replacement: {{ quote . }}}
        {{- else }}
        - {action: replace, targetLabel: instance, sourceLabels: [__meta_kubernetes_pod_name]}
        {{- end }}
{{- if $monitoring.rules }}
{{- $groups := ($root.Files.Get "rules.yml" | fromYaml).groups }}
{{- if not $groups }}
{{- fail "rules.yml has no rules: it is a symbolic link to ops/alerts, so check out with core.symlinks=true" }}
{{- end }}
{{- $target := printf "job=%q" $monitoring.job }}
{{- with .instance }}{{ $target = printf "%s, instance=%q" $target . }}{{ end }}
{{- range $group := $groups }}
  {{- $rules := list }}
  {{- range $rule := $group.rules }}
    {{- /* Without a pod there is no target, and `up` is absent instead of 0. */}}
    {{- if eq (get $rule "alert") $.down }}
      {{- $_ := set $rule "expr" (printf "(%s) or absent(up{%s})" $rule.expr $target) }}
    {{- end }}
    {{- if not (has (get $rule "alert") $monitoring.excludeAlerts) }}{{ $rules = append $rules $rule }}{{ end }}
  {{- end }}
  {{- $_ := set $group "rules" $rules }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- toYaml $metadata | nindent 2 }}
spec:
  groups:
    {{- toYaml $groups | nindent 4 }}
{{- end }}
{{- end }}
{{- end }}
