#!/bin/sh
# Replaces the pods that do not have the StatefulSet's newest template. Run it after `kubectl apply`.
# Its arguments go to kubectl, as in: sh restart.sh --namespace shop
# After `helm upgrade`, name the release: RELEASE=orders sh restart.sh
#
# It evicts pods instead of deleting them. While one pod is not ready, the disruption budget
# protects the others, and the script waits. You can interrupt it and run it again.
#
# A pod that waits for a migration is not ready either, though its node has a vote and current data.
# The migration needs all pods replaced, so the script then asks the nodes instead of the budget.
#
# A pod whose node does not run has no vote to lose, so the script deletes it at once. The budget
# could allow that with `unhealthyPodEvictionPolicy: AlwaysAllow`, but then a drain would also evict
# the voters that wait for a migration.
set -eu
name=${RELEASE:-pyraft-fast}
pods="app.kubernetes.io/name=$name"

generation=$(kubectl "$@" get statefulset $name -o 'jsonpath={.metadata.generation}')
kubectl "$@" wait statefulset/$name "--for=jsonpath={.status.observedGeneration}=$generation"
namespace=$(kubectl "$@" get statefulset $name -o 'jsonpath={.metadata.namespace}')
revision=$(kubectl "$@" get statefulset $name -o 'jsonpath={.status.updateRevision}')
replicas=$(kubectl "$@" get statefulset $name -o 'jsonpath={.spec.replicas}')

probe="import urllib.request; urllib.request.urlopen('http://127.0.0.1:8080/readyz', timeout=2)"
all_nodes_ready() {
  number=0
  while [ $number -lt "$replicas" ]; do
    kubectl "$@" exec $name-$number -- python -c "$probe" >/dev/null 2>&1 || return 1
    number=$((number + 1))
  done
}

# The budget counts pods, but a majority is counted in voters. If five voters have only three pods,
# all three are ready, and yet evicting one stops the cluster.
#
# This program prints the voters of a pod's largest group, or 0 if its nodes do not answer. Such a
# pod must not stop us, since replacing it may be the cure.
count_voters="
import base64, itertools, json, pathlib, urllib.request
file = pathlib.Path('/secrets/password')
login = b'default:' + (file.read_bytes().strip() if file.exists() else b'')
headers = {'Authorization': b'Basic ' + base64.b64encode(login)}
voters = 0
try:
    for port in itertools.count(8080, 2):
        request = urllib.request.Request(f'http://127.0.0.1:{port}/status.json', None, headers)
        voters = max(voters, json.load(urllib.request.urlopen(request, timeout=5))['voters'])
except Exception:
    print(voters)
"
voters=0
number=0
while [ $number -lt "$replicas" ]; do
  count=$(kubectl "$@" exec $name-$number -- python -c "$count_voters" 2>/dev/null) || count=0
  [ "$count" -le "$voters" ] || voters=$count
  number=$((number + 1))
done
if [ "$voters" -gt "$replicas" ]; then
  echo "the cluster has $voters voters but only $replicas pods, so a restart could stop it." \
    "Set replicas to $voters and apply it, or remove the missing nodes with del_node" >&2
  exit 1
fi
[ "$voters" -gt 0 ] || echo "warning: no node told us its voters, so only pods are counted" >&2

# Whether a node runs is taken from its pod's status. A failed `kubectl exec` would prove nothing.
node='.status.containerStatuses[?(@.name=="node")].state'
columns="NAME:.metadata.name,REVISION:.metadata.labels.controller-revision-hash"
columns="$columns,DELETED:.metadata.deletionTimestamp"
columns="$columns,READY:.status.conditions[?(@.type==\"Ready\")].status"
columns="$columns,STARTED:$node.running.startedAt,REASON:$node.waiting.reason"

said=
while :; do
  table=$(kubectl "$@" get pods -l "$pods" --no-headers -o "custom-columns=$columns")
  old= stopped= awaited= ready=0
  while read -r pod its_revision deleted is_ready started reason; do
    [ -n "$pod" ] || continue
    [ "$its_revision" = "$revision" ] || old="$old${old:+ }$pod"
    if [ "$deleted" != "<none>" ]; then
      awaited="$awaited; waiting for $pod to stop"
    elif [ "$is_ready" = True ]; then
      ready=$((ready + 1))
    elif [ "$started" != "<none>" ]; then
      advice="see kubectl logs $pod"
      [ "$its_revision" = "$revision" ] || advice="$advice, and delete it if it cannot get ready"
      awaited="$awaited; waiting for $pod, which runs but is not ready ($advice)"
    elif [ "$its_revision" != "$revision" ]; then
      stopped="$stopped $pod"
    else
      [ "$reason" != "<none>" ] || reason="see kubectl describe pod $pod"
      awaited="$awaited; waiting for $pod to start ($reason)"
    fi
  done <<END
$table
END
  [ -z "$old" ] && [ "$ready" = "$replicas" ] && break
  if [ -n "$stopped" ]; then
    echo "replacing old pods whose nodes do not run:$stopped"
    kubectl "$@" delete pod $stopped --ignore-not-found --wait=false
    continue
  fi
  if [ -z "$awaited" ] && [ "$ready" -lt "$replicas" ]; then
    awaited="; waiting for pods to be created (see kubectl describe statefulset $name)"
  elif [ -z "$awaited" ]; then
    awaited="; waiting for the disruption budget to allow an eviction"
  fi
  news="old pods: ${old:-none}; ready: $ready of $replicas$awaited"
  [ "$news" = "$said" ] || echo "$news"
  said=$news
  if [ -n "$old" ] && [ "$ready" != "$replicas" ] && all_nodes_ready "$@"; then
    kubectl "$@" delete pod "${old%% *}"
    continue
  fi
  for pod in $old; do
    answer=$(echo "{\"apiVersion\":\"policy/v1\",\"kind\":\"Eviction\",\"metadata\":{\"name\":\"$pod\"}}" |
      kubectl "$@" create --raw "/api/v1/namespaces/$namespace/pods/$pod/eviction" -f - 2>&1) ||
      case $answer in
        *"disruption budget"* | *NotFound*) ;; # not yet, or gone already
        *) echo "$answer" >&2 && exit 1 ;;
      esac
  done
  sleep 2
done
echo "all $replicas pods are up to date and ready"
