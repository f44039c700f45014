{{- $specs := .Values.specs | default dict }}
{{- if and (not $specs.file) (or $specs.prune $specs.secretName) }}
{{- fail "the other specs values need specs.file" }}
{{- end }}
{{- if and $specs.deleteUnread (not $specs.prune) }}
{{- fail "specs.deleteUnread needs specs.prune" }}
{{- end }}
{{- if and $specs.deleteUnread $specs.keepUnread }}
{{- fail "specs.deleteUnread contradicts specs.keepUnread" }}
{{- end }}
{{- if and $specs.file (include "raftmq.isStandby" .) }}
{{- fail "a standby takes no specs.file, because it copies topics and users from the first region" }}
{{- end }}
{{- if $specs.file }}
{{- $object := dict "root" . "component" "specs" }}
{{- $contexts := include "raftmq.securityContexts" .Values.namesrv | fromYaml }}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "raftmq.metadata" $object | nindent 2 }}
binaryData:
  specs.yaml: {{ b64enc $specs.file }}
{{- $jobs := list (dict "name" "specs" "hooks" "post-install,post-upgrade,post-rollback") }}
{{- if $specs.prune }}
{{- /* An older file lacks the topics that were added since, so a rollback must not prune. Helm does not render again for a rollback, so it needs its own Job. */}}
{{- $jobs = list (dict "name" "specs" "hooks" "post-install,post-upgrade" "prune" $specs.prune) (dict "name" "rollback" "hooks" "post-rollback") }}
{{- end }}
{{- range $job := $jobs }}
---
apiVersion: batch/v1
kind: Job
metadata: {{- include "raftmq.metadata" (dict "root" $ "component" $job.name) | nindent 2 }}
  annotations:
    helm.sh/hook: {{ $job.hooks }}
    # The last Job stays, because its log has the difference.
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  backoffLimit: 2
  activeDeadlineSeconds: 900
  template:
    metadata:
      # Not the servers' name, by which Services and the PodMonitor select.
      labels:
        app.kubernetes.io/name: raftmq-specs
        app.kubernetes.io/instance: {{ quote $.Release.Name }}
    spec:
      restartPolicy: Never
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext: {{ toJson $contexts.podSecurityContext }}
      {{- range $key, $value := pick $.Values.namesrv "nodeSelector" "tolerations" "priorityClassName" }}
      {{- if $value }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      {{- with $.Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ quote . }}
        {{- end }}
      {{- end }}
      containers:
        - name: apply
          image: "{{ $.Values.image.repository }}:{{ $.Values.image.tag | default $.Chart.AppVersion }}"
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          command: [bash, -c, {{ $.Files.Get "apply-specs.sh" | toJson }}, apply-specs]
          args:
            - --clusterName={{ $.Values.cluster }}
            - --file=/etc/raftmq/specs/specs.yaml
            {{- if $specs.secretName }}
            - --secretsDir=/etc/raftmq/users
            {{- end }}
            {{- range $job.prune }}
            - {{ print "--prune=" . | quote }}
            {{- end }}
            {{- if and $job.prune $specs.deleteUnread }}
            - --deleteUnread
            {{- end }}
            - --yes
          env:
            - {name: BROKER_GROUPS, value: {{ keys $.Values.groups | sortAlpha | join " " | quote }}}
            - {name: NAMESRV_ADDR, value: {{ include "raftmq.nameServers" $ | quote }}}
            - {name: RAFTMQ_CREDENTIALS_FILE, value: /etc/raftmq/security/admin.yml}
            - {name: RAFTMQ_TLS_CA_FILE, value: /etc/raftmq/security/ca.pem}
            - {name: RAFTMQ_TLS_CERTIFICATE_FILE, value: /etc/raftmq/security/node.pem}
            - {name: RAFTMQ_TLS_KEY_FILE, value: /etc/raftmq/security/node.key}
          resources: {{ toJson $.Values.namesrv.resources }}
          securityContext: {{ toJson $contexts.containerSecurityContext }}
          volumeMounts:
            - {name: security, mountPath: /etc/raftmq/security, readOnly: true}
            - {name: specs, mountPath: /etc/raftmq/specs, readOnly: true}
            {{- if $specs.secretName }}
            - {name: users, mountPath: /etc/raftmq/users, readOnly: true}
            {{- end }}
      volumes:
        {{- include "raftmq.securityVolume" (dict "root" $ "files" (list "ca.pem" "node.pem" "node.key" "admin.yml")) | nindent 8 }}
        - name: specs
          configMap: {name: {{ $.Release.Name }}-specs}
        {{- with $specs.secretName }}
        - name: users
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
{{- end }}
{{- end }}
