apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: pyraft-fast
  labels: {app.kubernetes.io/name: pyraft-fast}
spec:
  serviceName: pyraft-fast-nodes
  replicas: 3 # scale here, because `kubectl apply` undoes `kubectl scale`
  podManagementPolicy: Parallel # none is ready before a majority is there
  # A rolling update ignores the disruption budget. With Parallel, it deletes a second pod while
  # another one is down, which costs the majority. So restart.sh replaces the pods instead.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {app.kubernetes.io/name: pyraft-fast}
  template:
    metadata:
      labels: {app.kubernetes.io/name: pyraft-fast}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 60 # a leader hands over, and a snapshot may be written
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      # Pods avoid sharing a zone or a host. A second spread constraint could not do the former:
      # the scheduler would then ignore both constraints on hosts that have no zone label.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: topology.kubernetes.io/zone
                labelSelector:
                  matchLabels: {app.kubernetes.io/name: pyraft-fast}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {app.kubernetes.io/name: pyraft-fast}
      containers:
        - name: node
          image: pyraft-fast
          args:
            - -i=$(POD_NAME)
            - -a=$(POD_NAME).pyraft-fast-nodes.$(NAMESPACE).svc:5010
            - --bind=[::] # every address, of IPv4 or IPv6
            - -e=pyraft-fast-nodes.$(NAMESPACE).svc:5010
            - --expect=3 # the founding nodes; more replicas join it later
            - --requirepass-file=/secrets/password
            - --cluster-secret-file=/secrets/cluster-secret
            - --http=[::]:8080
            - --maxmemory=944mb # half of the limit below, after 160Mi for the node itself
            - --maxmemory-clients=25%
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
          ports:
            - {name: redis, containerPort: 5010}
            - {name: nodes, containerPort: 5011}
            - {name: http, containerPort: 8080}
          startupProbe: # replaying a long log takes time
            httpGet: {path: /livez, port: http}
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: {path: /livez, port: http}
            periodSeconds: 10
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe: # no clients for a node that waits for a migration; see restart.sh
            httpGet: {path: /serving, port: http}
            periodSeconds: 2
            timeoutSeconds: 2
            failureThreshold: 2
          lifecycle:
            preStop: # services take a moment to stop sending new clients to a pod
              exec: {command: [sleep, "5"]}
          resources: # all data are in memory, and writes during a snapshot may copy most of them
            requests: {cpu: 500m, memory: 2Gi}
            limits: {memory: 2Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /secrets, readOnly: true}
      volumes:
        - name: secrets
          secret:
            secretName: pyraft-fast
            defaultMode: 0440
            items:
              - {key: password, path: password}
              - {key: cluster-secret, path: cluster-secret}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
