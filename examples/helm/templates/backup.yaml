{{- if .Values.backup.existingClaim }}
{{- $name := include "pyraft-fast.name" . }}
{{- $nodes := list }}
{{- range until (int .Values.replicas) }}
  {{- $nodes = append $nodes (printf "%s-%d.%s-nodes.%s.svc:5010" $name . $name $.Release.Namespace) }}
{{- end }}
{{- $address := join "," $nodes }}
{{- if .Values.tls.existingSecret }}
  {{- $files := "ssl_ca_certs=/tls/ca.crt&ssl_certfile=/tls/tls.crt&ssl_keyfile=/tls/tls.key" }}
  {{- $address = printf "rediss://%s?%s" $address $files }}
{{- end }}
# The claim is not part of the release, so that no upgrade or uninstall can delete the backups.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  {{- include "pyraft-fast.metadata" (dict "root" . "suffix" "-backup") | nindent 2 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 3
      activeDeadlineSeconds: 21600 # a job that hangs would prevent all later ones
      template:
        metadata:
          {{- include "pyraft-fast.metadata" (dict "root" . "suffix" "-backup") | nindent 10 }}
        spec:
          {{- include "pyraft-fast.jobPod" . | nindent 10 }}
          containers:
            - name: backup
              {{- include "pyraft-fast.container" . | nindent 14 }}
              command:
                - sh
                - -c
                - |
                  {{- .Files.Get "backup.sh" | trim | nindent 18 }}
                - backup.sh
              args:
                - /backups/{{ $name }}
                - {{ quote .Values.backup.keep }}
                - {{ print "--user=" .Values.operator.user | quote }}
                - --password-file=/secrets/password
                - {{ quote $address }}
              resources:
                {{- include "pyraft-fast.jobResources" . | nindent 16 }}
              volumeMounts:
                - {name: backups, mountPath: /backups}
                - {name: secrets, mountPath: /secrets, readOnly: true}
                {{- if .Values.tls.existingSecret }}
                - {name: tls, mountPath: /tls, readOnly: true}
                {{- end }}
          volumes:
            - name: backups
              persistentVolumeClaim: {claimName: {{ quote .Values.backup.existingClaim }}}
            - name: secrets
              secret:
                secretName: {{ include "pyraft-fast.secret" . }}
                defaultMode: 0440
                items:
                  - {key: {{ quote .Values.operator.passwordKey }}, path: password}
            {{- with .Values.tls.existingSecret }}
            - name: tls
              secret: {secretName: {{ quote . }}, defaultMode: 0440}
            {{- end }}
{{- end }}
