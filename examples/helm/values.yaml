# README.md says how to use this chart.

# For use as a subchart. The parent's dependency needs `condition: pyraft-fast.enabled`.
enabled: true
# Objects, and the label app.kubernetes.io/name, are named after the release. A subchart needs
# another name, or its Service would select the parent's pods. Set it before the first install.
fullnameOverride: ""

image:
  repository: pyraft-fast # with your registry in front
  tag: latest
  pullSecrets: [] # names of Secrets
imagePullSecrets: [] # more of them, as in a pod; global.imagePullSecrets counts too

# Your own program, such as [python, /app/cas.py]. It gets the node's flags as arguments.
command: []
extraArgs: [] # more flags, such as --reads=lease
env: [] # as in a container

replicas: 3
groups: 1 # with more, applications need a cluster client; see docs/groups.md

# For each pod, in Mi or Gi. Each group's node needs 160Mi for itself. Half of the rest is shared
# out as --maxmemory, and snapshots need the other half.
memory: 2Gi
cpu: 500m

# As in a pod. Backup and restore jobs get the first three, and the nodeAffinity.
nodeSelector: {}
tolerations: []
priorityClassName: ""
affinity: {} # merged into a preferred podAntiAffinity, which spreads the nodes over zones
topologySpreadConstraints: [] # replace the spreading over hosts; labelSelector may be left out

commonLabels: {} # for the chart's objects and all their pods
commonAnnotations: {}
podLabels: {} # for the pods of nodes
podAnnotations: {}
serviceAnnotations: {} # for the clients' Service

storage: # for each pod; Kubernetes does not let an upgrade change it
  size: 10Gi
  className: "" # empty for the default class; with zones, one that has WaitForFirstConsumer

# A Secret with the keys `password` and `cluster-secret`. By default, it has the objects' name, and
# `helm install` makes it if it is missing. With `helm template` or Argo CD, create it yourself.
existingSecret: ""

tls:
  # A Secret with tls.crt, tls.key and ca.crt turns on TLS for all ports.
  # The certificate must cover *.RELEASE-nodes.NAMESPACE.svc and the name that your clients use, so
  # a release with a new name needs a new one. Nodes, backups and Prometheus connect with it, so
  # with cert-manager, write `usages: [server auth, client auth]`.
  #
  # Switching TLS in a running cluster takes two upgrades, each followed by restart.sh:
  # - On: first set both this value and `extraArgs: [--accept-unproven]`. Remove that flag once
  #   raft_links_unproven in INFO raft is empty on all nodes.
  # - Off: first add only that flag. Then remove both the flag and this value.
  # Each pod's client port switches when the pod restarts, so some connections fail meanwhile.
  # Choose a quiet hour, and switch your clients after the first pod has restarted.
  existingSecret: ""
  authClients: true # clients must show a certificate from the same CA

operator: # the login of backups and of Prometheus
  user: default
  passwordKey: password # a key of existingSecret

serviceMonitor: # needs the Prometheus Operator
  enabled: false
  labels: {} # those that your Prometheus selects

backup:
  existingClaim: "" # a PersistentVolumeClaim turns on backups
  schedule: "0 3 * * *"
  keep: 14 # files; after a restore, delete those of the previous cluster yourself

restore: # `helm install` starts the new cluster from this backup; the values may stay set
  existingClaim: ""
  file: "" # its path in that volume

# The chart refuses an upgrade that needs preparation, and names the number that lets it through.
confirmRevision: 0
