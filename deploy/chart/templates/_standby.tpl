{{/* Not empty if the release is a standby. It stays one after a promotion, because no setting changes. */}}
{{- define "raftmq.isStandby" }}
{{- if (.Values.standby).of }}true{{ end }}
{{- range .Values.groups }}
{{- if .join }}true{{ end }}
{{- end }}
{{- end }}

{{/* The `join` setting of a standby's broker group. Takes root, group, and own: its pods' Raft addresses. */}}
{{- define "raftmq.join" }}
{{- $of := (.root.Values.standby).of }}
{{- if and $of (not (regexMatch "^[a-z0-9.-]+-nodes[.][a-z0-9.-]+$" $of)) }}
{{- fail "standby.of needs the first region's pod domain, such as raftmq-nodes.mq.svc.cluster.local" }}
{{- end }}
{{- if eq (toString $of) (include "raftmq.podDomain" .root) }}
{{- fail "standby.of is this release's own pod domain; a standby needs another release name, namespace or clusterDomain" }}
{{- end }}
{{- $first := (get .root.Values.groups .group).join | default list }}
{{- if and $of (not $first) }}
{{- /* Every majority of five replicas includes one of the first three. */}}
{{- range list 1 2 3 }}
{{- $first = append $first (printf "%s-%s-%d.%s:10912" (regexReplaceAll "-nodes[.].*" $of "") $.group . $of) }}
{{- end }}
{{- end }}
{{- range .own }}
{{- $first = without $first . }}
{{- end }}
{{- if not $first }}
{{- fail (printf "groups.%s: a standby needs this broker group's Raft addresses in the first region; set standby.of or groups.%s.join" .group .group) }}
{{- end }}
{{- /* With its own pods in the list, one that loses its volume finds the broker group without the first region. */}}
{{- concat $first .own | join "," }}
{{- end }}
