{{- $console := printf "%s-console.%s" .Release.Name (include "raftmq.domain" .) }}
{{- $settings := dict
  "addresses" (include "raftmq.nameServers" .)
  "console" (ternary "[::]:9880" "" .Values.console.enabled)
  "console_hosts" (prepend .Values.console.hosts $console | join ",") }}
{{- /* The pause lets the Services withdraw the pod before its port closes. */}}
{{- include "raftmq.server" (dict
  "root" . "component" "namesrv" "binary" "namesrv" "replicas" .Values.namesrv.replicas "settings" $settings
  "ports" (dict "client" 9876 "external" 19876 "console" 9880 "metrics" 5556)
  "servicePorts" (dict "client" 9876)
  "preStop" (list "sleep" "5")
  "preStopSeconds" 5
  "externalPort" .Values.external.namesrvPort
  "externalAnnotations" .Values.external.namesrvAnnotations) }}
{{- if .Values.console.enabled }}
---
apiVersion: v1
kind: Service
metadata: {{- include "raftmq.metadata" (dict "root" . "component" "console") | nindent 2 }}
spec:
  {{- include "raftmq.ipFamilies" . }}
  # A login is valid on one NameServer.
  sessionAffinity: ClientIP
  selector: {{- include "raftmq.selector" (dict "root" . "component" "namesrv") | nindent 4 }}
  ports:
    - {name: console, port: 9880, targetPort: console}
{{- end }}
