{{- $name := include "pyraft-fast.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- $annotations := dict }}
  {{- with include "pyraft-fast.restoreSource" . }}
    {{- $annotations = dict "pyraft-fast/restored-from" . }}
  {{- end }}
  {{- include "pyraft-fast.metadata" (dict "root" . "annotations" $annotations) | nindent 2 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicas }}
  podManagementPolicy: Parallel # none is ready before a majority is there
  # A rolling update ignores the disruption budget. With Parallel, it deletes a second pod while
  # another one is down, which costs the majority. So restart.sh replaces the pods instead.
  updateStrategy: {type: OnDelete}
  selector:
    matchLabels: {{ include "pyraft-fast.selector" . }}
  template:
    metadata:
      {{- include "pyraft-fast.metadata" (dict "root" . "labels" .Values.podLabels "annotations" .Values.podAnnotations) | nindent 6 }}
    spec:
      {{- include "pyraft-fast.pod" . | nindent 6 }}
      {{- if .Values.command }}
      shareProcessNamespace: true # like `docker run --init`: the program is not process 1
      {{- end }}
      terminationGracePeriodSeconds: 60 # a leader hands over, and a snapshot may be written
      {{- $zones := include "pyraft-fast.zoneAffinity" . | fromYaml }}
      affinity: {{ mergeOverwrite $zones (.Values.affinity | default dict) | toJson }}
      topologySpreadConstraints:
        {{- $ours := dict "labelSelector" (dict "matchLabels" (include "pyraft-fast.selector" . | fromYaml)) }}
        {{- range .Values.topologySpreadConstraints }}
        - {{ hasKey . "labelSelector" | ternary . (merge dict . $ours) | toJson }}
        {{- else }}
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{ include "pyraft-fast.selector" . }}
        {{- end }}
      containers:
        - name: node
          {{- include "pyraft-fast.container" . | nindent 10 }}
          {{- with .Values.command }}
          command: {{ toJson . }}
          {{- end }}
          args:
            - -i=$(POD_NAME)
            - -a=$(POD_NAME).{{ $name }}-nodes.$(NAMESPACE).svc:5010
            - --bind=[::] # every address, of IPv4 or IPv6
            - -e={{ $name }}-nodes.$(NAMESPACE).svc:5010
            # A new cluster waits for all pods, or it could begin without the one that was restored.
            - --expect={{ .Values.replicas }}
            - --requirepass-file=/secrets/password
            - --cluster-secret-file=/secrets/cluster-secret
            - --http=[::]:8080
            - --maxmemory={{ include "pyraft-fast.maxmemory" . }}
            - --maxmemory-clients=25%
            {{- if .Values.command }}
            - --dir=/data # the image's entry point would have chosen it
            {{- end }}
            {{- if gt (int .Values.groups) 1 }}
            - --groups={{ .Values.groups }}
            {{- end }}
            {{- if .Values.tls.existingSecret }}
            - --tls-port=5010
            - --tls-cert-file=/tls/tls.crt
            - --tls-key-file=/tls/tls.key
            - --tls-ca-cert-file=/tls/ca.crt
            - --tls-auth-clients={{ ternary "yes" "no" .Values.tls.authClients }}
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ quote . }}
            {{- end }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            {{- range .Values.env }}
            - {{ toJson . }}
            {{- end }}
          ports:
            {{- range until (int .Values.groups) }}
            - name: redis{{ include "pyraft-fast.suffix" . }}
              containerPort: {{ mul 2 . | add 5010 }}
            - name: nodes{{ include "pyraft-fast.suffix" . }}
              containerPort: {{ mul 2 . | add 5011 }}
            - name: http{{ include "pyraft-fast.suffix" . }}
              containerPort: {{ mul 2 . | add 8080 }}
            {{- end }}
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
            requests: {cpu: {{ quote .Values.cpu }}, memory: {{ .Values.memory }}}
            limits: {memory: {{ .Values.memory }}}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: secrets, mountPath: /secrets, readOnly: true}
            {{- if .Values.tls.existingSecret }}
            - {name: tls, mountPath: /tls, readOnly: true}
            {{- end }}
            {{- if .Values.command }}
            - {name: tmp, mountPath: /tmp}
            {{- end }}
      volumes:
        - name: secrets
          secret:
            secretName: {{ include "pyraft-fast.secret" . }}
            defaultMode: 0440
            items:
              - {key: password, path: password}
              - {key: cluster-secret, path: cluster-secret}
        {{- with .Values.tls.existingSecret }}
        - name: tls
          secret: {secretName: {{ quote . }}, defaultMode: 0440}
        {{- end }}
        {{- if .Values.command }}
        - {name: tmp, emptyDir: {}}
        {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        {{- include "pyraft-fast.dataClaim" . | nindent 8 }}
