{{- define "raftmq.domain" -}}
{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{/* All pods share one domain, so that one wildcard certificate also covers later groups. */}}
{{- define "raftmq.podDomain" -}}
{{ .Release.Name }}-nodes.{{ include "raftmq.domain" . }}
{{- end }}

{{- define "raftmq.secret" -}}
{{ .Values.security.secretName | default (printf "%s-security" .Release.Name) }}
{{- end }}

{{- define "raftmq.nameServers" -}}
{{- range $index := until (int .Values.namesrv.replicas) }}
{{- if $index }};{{ end }}{{ $.Release.Name }}-namesrv-{{ add1 $index }}.{{ include "raftmq.podDomain" $ }}:9876
{{- end }}
{{- end }}

{{/* Takes root, and optionally component: "namesrv" or a broker name. */}}
{{- define "raftmq.selector" -}}
app.kubernetes.io/name: raftmq
app.kubernetes.io/instance: {{ .root.Release.Name | quote }}
{{- with .component }}
app.kubernetes.io/component: {{ quote . }}
{{- end }}
{{- end }}

{{/* Takes the same, and optionally a suffix of the name and further labels. */}}
{{- define "raftmq.metadata" -}}
name: {{ list .root.Release.Name .component .suffix | compact | join "-" }}
namespace: {{ .root.Release.Namespace | quote }}
labels: {{- merge (include "raftmq.selector" . | fromYaml) (.labels | default dict) | toYaml | nindent 2 }}
{{- end }}
