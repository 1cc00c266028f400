# DNS names for the individual nodes. They are published before a node is ready: the nodes of a new
# cluster have to find each other first, and one that comes back has to be found at its new address.
apiVersion: v1
kind: Service
metadata:
  name: pyraft-fast-nodes
  labels: {app.kubernetes.io/name: pyraft-fast}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app.kubernetes.io/name: pyraft-fast}
  ports:
    - {name: redis, port: 5010}
    - {name: nodes, port: 5011}
---
# For clients. Every node that is ready takes reads and writes.
apiVersion: v1
kind: Service
metadata:
  name: pyraft-fast
  labels: {app.kubernetes.io/name: pyraft-fast}
spec:
  selector: {app.kubernetes.io/name: pyraft-fast}
  ports:
    - {name: redis, port: 5010, targetPort: redis}
