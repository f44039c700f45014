{{- $podDomain := include "raftmq.podDomain" . }}
{{- $externalAddresses := dict }}
{{- $restore := .Values.restore | default dict }}
{{- $backupIds := $restore.backupIds | default dict }}
{{- $lostNodes := $restore.lostNodes | default dict }}
{{- if and (not $restore.from) (or $restore.until $restore.allowPartial $backupIds $lostNodes) }}
{{- fail "the other restore values need restore.from" }}
{{- end }}
{{- range keys $backupIds $lostNodes }}
{{- if not (hasKey $.Values.groups .) }}
{{- fail (printf "restore.backupIds or restore.lostNodes: there is no broker group %s" .) }}
{{- end }}
{{- end }}
{{- range $group, $values := .Values.groups }}
{{- $name := printf "%s-%s" $.Release.Name $group }}
{{- $replicas := $values.replicas | default 3 | int }}
{{- if regexMatch "^(namesrv|nodes|console|.*-external)$" $group }}
{{- fail (printf "groups.%s: the chart uses this name for a Service" $group) }}
{{- end }}

{{- $pods := list }}
{{- $peers := list }}
{{- range untilStep 1 (add1 $replicas | int) 1 }}
{{- $pods = append $pods (printf "%s-%d" $name .) }}
{{- $peers = append $peers (printf "%d=%s-%d.%s:10912" . $name . $podDomain) }}
{{- end }}
{{- with lookup "apps/v1" "StatefulSet" $.Release.Namespace $name }}
{{- if not (has (print "--set=raft_peers=" (join "," $peers)) (first .spec.template.spec.containers).args) }}
{{- fail (printf "groups.%s: replicas and clusterDomain are fixed once a broker group exists; add a group instead" $group) }}
{{- end }}
{{- end }}

{{- $external := "" }}
{{- if $.Values.external.enabled }}
{{- $external = required (printf "external.enabled needs groups.%s.externalAddress" $group) $values.externalAddress | print "," }}
{{- with get $externalAddresses $external }}
{{- fail (printf "groups.%s and groups.%s have the same externalAddress" . $group) }}
{{- end }}
{{- $_ := set $externalAddresses $external $group }}
{{- end }}

{{- /* The data is below the mount point, which belongs to root and so cannot be made private. */}}
{{- /* With raft_advertise, a pod that `kubectl scale` adds cannot take itself for the only peer. */}}
{{- $settings := dict
  "cluster" $.Values.cluster
  "broker_name" $group
  "raft_peers" (join "," $peers)
  "raft_listen" "[::]:10912"
  "raft_advertise" (printf "$(POD_NAME).%s:10912" $podDomain)
  "advertise" (printf "$(POD_NAME).%s:8081%s" $podDomain $external)
  "remoting.advertise" (printf "%s.%s:10911%s" $name (include "raftmq.domain" $) $external)
  "data_dir" "/var/lib/raftmq/data"
  "auth.initial_user_file" "/etc/raftmq/security/admin.yml" }}
{{- range $key, $value := dict
  "backup.url" ($.Values.backup).url
  "tier.url" ($.Values.tier).url
  "tier.local_time" ($.Values.tier).localTime
  "tier.cache_size" ($.Values.tier).cacheSize
  "restore.from" $restore.from
  "restore.from_tier" $restore.fromTier
  "restore.until" $restore.until
  "restore.backup_id" (get $backupIds $group)
  "restore.lost_nodes" (get $lostNodes $group)
  "restore.allow_partial" $restore.allowPartial }}
{{- if $value }}
{{- $_ := set $settings $key (toString $value) }}
{{- end }}
{{- end }}
{{- $wait := gt $replicas 1 | ternary (int $.Values.broker.quorumWaitSeconds) 0 }}
{{- include "raftmq.server" (dict
  "root" $ "component" $group "binary" "broker" "replicas" $replicas "settings" $settings
  "ports" (dict "client" 8081 "external" 9081 "raft" 10912 "metrics" 5557)
  "servicePorts" (dict "client" 10911 "vip" 10909)
  "preStop" (concat (list "bash" "-c" ($.Files.Get "wait-for-quorum.sh") "wait-for-quorum" (toString $wait) $podDomain) $pods)
  "preStopSeconds" $wait
  "externalPort" (splitList ":" $external | last)
  "externalAnnotations" $values.externalAnnotations) }}
{{- end }}
