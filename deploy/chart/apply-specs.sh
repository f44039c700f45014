#!/bin/bash
# Runs `mqadmin apply` once every broker group has a leader, because a new topic is placed on those
# that are registered. The Job's deadline bounds the wait.
set -eu

for group in $BROKER_GROUPS; do
    until reason=$(mqadmin raftStatus -b "$group" 2>&1); do
        echo "waiting for $group: $reason"
        sleep 3
    done
done
exec mqadmin apply "$@"
