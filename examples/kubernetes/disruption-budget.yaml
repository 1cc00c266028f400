# Drain one machine at a time: two of the three nodes must stay up.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: pyraft-fast
  labels: {app.kubernetes.io/name: pyraft-fast}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app.kubernetes.io/name: pyraft-fast}
