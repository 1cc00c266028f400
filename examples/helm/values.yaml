# docs/deployment.md says how to use this chart.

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

# A Secret with the keys `password` and `cluster-secret`. By default, it has the objects' name.
existingSecret: ""

tls:
  # A Secret with tls.crt, tls.key and ca.crt turns on TLS, for clients and between nodes.
  existingSecret: ""
  authClients: true # clients must show a certificate too

operator: # the login of backups and of Prometheus
  user: default
  passwordKey: password # a key of existingSecret

serviceMonitor: # needs the Prometheus Operator
  enabled: false
  labels: {} # those that your Prometheus selects

backup:
  existingClaim: "" # a PersistentVolumeClaim turns on backups
  schedule: "0 3 * * *"
  keep: 14 # files

restore: # `helm install` starts the new cluster from this backup
  existingClaim: ""
  file: "" # its path in that volume

# The chart refuses an upgrade that needs preparation, and names the number that lets it through.
confirmRevision: 0
