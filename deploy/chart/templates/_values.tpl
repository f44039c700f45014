{{/* Values that may be missing: `helm upgrade --reuse-values` keeps the defaults of the older chart. */}}

{{/* Takes the broker or namesrv section. */}}
{{- define "raftmq.securityContexts" }}
{{- range $name, $default := dict
  "podSecurityContext" (dict "runAsNonRoot" true "fsGroup" 999 "fsGroupChangePolicy" "OnRootMismatch" "seccompProfile" (dict "type" "RuntimeDefault"))
  "containerSecurityContext" (dict "allowPrivilegeEscalation" false "readOnlyRootFilesystem" true "capabilities" (dict "drop" (list "ALL"))) }}
{{ $name }}: {{ get $ $name | default $default | toJson }}
{{- end }}
{{- end }}

{{/* The files that come from the kubernetes.io/tls Secret, with their keys in it. */}}
{{- define "raftmq.tlsFiles" }}
{{- if .Values.security.tlsSecretName }}
node.pem: tls.crt
node.key: tls.key
{{- with dig "tlsCaKey" "ca.crt" .Values.security }}
ca.pem: {{ quote . }}
{{- end }}
{{- end }}
{{- end }}

{{/* Fields of a Service's spec. */}}
{{- define "raftmq.ipFamilies" }}
{{- if and (gt (len ((.Values.service).ipFamilies | default list)) 1) (not (hasSuffix "DualStack" (.Values.service.ipFamilyPolicy | default ""))) }}
{{- fail "two service.ipFamilies need service.ipFamilyPolicy PreferDualStack or RequireDualStack" }}
{{- end }}
{{- range $key, $value := .Values.service }}
{{- if $value }}
  {{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}
