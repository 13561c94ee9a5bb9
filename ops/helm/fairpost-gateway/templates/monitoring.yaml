{{ include "fairpost.monitoring" (dict "root" . "port" 7600 "instance" "" "down" "FairpostGatewayDown") }}
