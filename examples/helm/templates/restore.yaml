{{- $name := include "pyraft-fast.name" . -}}
{{- if and .Release.IsInstall (include "pyraft-fast.restoreSource" .) }}
# A job restores the backup into the first pod's volume, before the StatefulSet exists. The pods
# never see the backup, so neither a restart nor a lost volume can bring its old data back.
#
# The StatefulSet finds this claim by its name. Helm would delete an existing claim before it
# creates this one, so checks.yaml makes sure that there is none.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ $name }}-0
  {{- $hook := dict "helm.sh/hook" "pre-install" "helm.sh/hook-weight" "-1" }}
  {{- include "pyraft-fast.metadata" (dict "root" . "annotations" $hook) | nindent 2 }}
spec:
  {{- include "pyraft-fast.dataClaim" . | nindent 2 }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ $name }}-restore
  # The job stays, because its log may have advice.
  {{- $hook = dict "helm.sh/hook" "pre-install" }}
  {{- include "pyraft-fast.metadata" (dict "root" . "suffix" "-restore" "annotations" $hook) | nindent 2 }}
spec:
  backoffLimit: 0
  ttlSecondsAfterFinished: 3600 # the claim cannot be deleted while the job's pod exists
  template:
    metadata:
      {{- include "pyraft-fast.metadata" (dict "root" . "suffix" "-restore") | nindent 6 }}
    spec:
      {{- include "pyraft-fast.jobPod" . | nindent 6 }}
      containers:
        - name: restore
          {{- include "pyraft-fast.container" . | nindent 10 }}
          command: [pyraft-fast, restore]
          args:
            - {{ print "/backups/" .Values.restore.file | quote }}
            - -i={{ $name }}-0
            - --dir=/data
          resources:
            {{- include "pyraft-fast.jobResources" . | nindent 12 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: backups, mountPath: /backups, readOnly: true}
            - {name: tmp, mountPath: /tmp} # to unpack a gzipped backup
      volumes:
        - name: data
          persistentVolumeClaim: {claimName: data-{{ $name }}-0}
        - name: backups
          persistentVolumeClaim: {claimName: {{ quote .Values.restore.existingClaim }}}
        - {name: tmp, emptyDir: {}}
{{- end }}
