{{- /* For `helm test`: a pod that is neither Postfix nor a gateway must reach no port that trusts its clients. */}}
{{- $targets := list }}
{{- range pick (include "gateway.ports" . | fromYaml) "submission" "inbound" "connector" }}
  {{- $targets = append $targets (printf "%s:%v" (include "fairpost.name" $) .) }}
{{- end }}
{{- with .Values.config.relay }}
  {{- /* A relay that asks for a login may be open to everybody. */}}
  {{- $relay := ternary (.host | default .address) "" (empty .username) }}
  {{- $targets = concat $targets (list $relay .inbound_address | compact) }}
{{- end -}}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "fairpost.name" . }}-probe
  namespace: {{ .Release.Namespace | quote }}
  # Not the chart's labels, which the policies and the Service select.
  labels:
    app.kubernetes.io/component: probe
  annotations:
    helm.sh/hook: test
spec:
  restartPolicy: Never
  {{- include "fairpost.pod" . | nindent 2 }}
  containers:
    - name: probe
      {{- include "fairpost.container" . | nindent 6 }}
      resources:
        requests: {cpu: 10m, memory: 16Mi}
        limits: {cpu: 100m, memory: 32Mi}
      command:
        - sh
        - -c
        - |
          code=0
          for target; do
            host=${target%:*} && host=${host#[} && host=${host%]}
            if error=$(busybox nc -w 3 "$host" "${target##*:}" -e sleep 0 2>&1); then
              echo "$target is OPEN to every pod: check the network policies, and that your plugin enforces them"
              code=1
              continue
            fi
            case $error in
            *"timed out"* | *refused* | *"No route"*) echo "$target is closed" ;;
            *) echo "$target was not probed: $error" && code=1 ;;
            esac
          done
          exit $code
        - probe
      args: {{ toJson $targets }}
