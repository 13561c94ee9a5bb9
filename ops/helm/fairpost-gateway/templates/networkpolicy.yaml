{{- with .Values.networkPolicy }}
{{- if .enabled }}
{{- if not (and .postfixFrom .webFrom) }}
{{- fail "name Postfix in networkPolicy.postfixFrom, and your ingress in networkPolicy.webFrom" }}
{{- end }}
{{- $ports := include "gateway.ports" $ | fromYaml }}
{{- $lmtp := pick $ports "submission" "inbound" "connector" | keys | sortAlpha }}
{{- $web := omit $ports "submission" "inbound" "connector" | keys | sortAlpha }}
{{- include "fairpost.networkPolicy" $ }}
    {{- include "fairpost.ingress" (list .postfixFrom $lmtp) | indent 4 }}
    {{- include "fairpost.ingress" (list .webFrom $web) | indent 4 }}
{{- end }}
{{- end }}
