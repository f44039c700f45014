apiVersion: v1
kind: Service
metadata: {{- include "raftmq.metadata" (dict "root" . "suffix" "nodes") | nindent 2 }}
spec:
  {{- include "raftmq.ipFamilies" . }}
  clusterIP: None
  # Pods must find each other in order to become ready.
  publishNotReadyAddresses: true
  selector: {{- include "raftmq.selector" (dict "root" .) | nindent 4 }}
