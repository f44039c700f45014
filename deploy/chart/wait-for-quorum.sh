#!/bin/bash
# A broker's preStop hook: `wait-for-quorum SECONDS DOMAIN POD...`. A StatefulSet's rollout ignores
# disruption budgets, so this holds back SIGTERM until a majority is ready without this pod.
limit=$1 domain=$2
shift 2

is_ready() {
  # shellcheck disable=SC2016
  timeout 2 bash -c 'exec 3<>"/dev/tcp/$0/5557" && printf "GET /ready HTTP/1.0\r\n\r\n" >&3 &&
    read -r _ status _ <&3 && [[ $status == 200 ]]' "$1" 2>/dev/null
}

# A replica that is not ready helps no one, and an uninstall removes the domain.
is_ready 127.0.0.1 || exit 0
while ((SECONDS < limit)) && getent hosts "$domain" >/dev/null; do
  ready=0
  for pod; do
    [[ $pod != "$POD_NAME" ]] && is_ready "$pod.$domain" && ((ready += 1))
  done
  ((2 * ready > $#)) && break
  sleep 1
done
exit 0
