apiVersion: v2
name: raftmq
description: A RocketMQ-compatible broker cluster, replicated with Raft
version: 0.2.0
appVersion: "0.2.0"
# For StatefulSet ordinals that start at 1.
kubeVersion: ">=1.27.0-0"
