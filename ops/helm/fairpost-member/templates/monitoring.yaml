{{ include "fairpost.monitoring" (dict "root" . "port" 7500 "instance" .Values.name "down" "FairpostMemberDown") }}
