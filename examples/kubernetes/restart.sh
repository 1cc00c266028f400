#!/bin/sh
# Replaces the pods that do not have the StatefulSet's newest template. Run it after `kubectl apply`.
# Its arguments go to kubectl, as in: sh restart.sh --namespace shop
#
# It evicts pods instead of deleting them. While one pod is not ready, the disruption budget
# protects the others, and the script waits. You can interrupt it and run it again.
#
# A pod that waits for a migration is not ready either, though its node has a vote and current data.
# The migration needs all pods replaced, so the script then asks the nodes instead of the budget.
set -eu
name=pyraft-fast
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

said=
while :; do
  old=$(kubectl "$@" get pods -l "$pods,controller-revision-hash!=$revision" \
    -o 'jsonpath={.items[*].metadata.name}')
  state=$(kubectl "$@" get statefulset $name \
    -o 'jsonpath={.status.updatedReplicas} {.status.readyReplicas}')
  [ -z "$old" ] && [ "$state" = "$replicas $replicas" ] && break
  news="old pods: ${old:-none}; ready: ${state#* } of $replicas"
  [ "$news" = "$said" ] || echo "$news"
  said=$news
  if [ -n "$old" ] && [ "${state#* }" != "$replicas" ] && all_nodes_ready "$@"; then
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
