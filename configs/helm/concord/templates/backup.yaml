{{- if .Values.backup.enabled }}
{{- $name := .Release.Name }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  labels:
    {{- include "concord.labels" . | nindent 4 }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: {{ int64 .Values.backup.activeDeadlineSeconds }}
      template:
        metadata:
          # Without the label `app`, so that the Services and the disruption budget do not count this pod as a node.
          labels:
            {{- include "concord.labels" . | nindent 12 }}
        spec:
          {{- include "concord.pod" . | nindent 10 }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "concord.container" . | nindent 14 }}
              # A backup gets its final name only after its verification, and only then is an older one deleted.
              # An incomplete backup fails the job, and stays in the directory `.unverified` until the next attempt.
              command:
                - sh
                - -ec
                - |
                  cd /backups
                  rm -rf {{ $name }}.unverified
                  mkdir {{ $name }}.unverified
                  file={{ $name }}.$(date -u +%Y%m%dT%H%M%SZ).backup
                  concord --secret-file /login/secret backup "{{ $name }}.unverified/$file"
                  concord backup --verify "{{ $name }}.unverified/$file"
                  mv "{{ $name }}.unverified/$file" .
                  rmdir {{ $name }}.unverified
                  # Some shared folders cannot sync a directory. Any other error must keep the older backups.
                  error=$(LC_ALL=C sync . 2>&1) || case $error in
                    *'Invalid argument'* | *'not supported'* | *'not implemented'*) ;;
                    *) echo "$error" >&2; exit 1 ;;
                  esac
                  ls -r {{ $name }}.????????T??????Z.backup | tail -n +{{ add1 .Values.backup.keep }} | xargs -r rm -v
              env:
                {{- include "concord.namespaceVariable" . | nindent 16 }}
                - name: CONCORD_CONNECT
                  value: {{ $name }}-client.{{ include "concord.domain" . }}:7101
              resources:
                {{- toYaml .Values.backup.resources | nindent 16 }}
              volumeMounts:
                - { name: backups, mountPath: /backups }
                - { name: login, mountPath: /login, readOnly: true }
                - { name: tmp, mountPath: /tmp }
          volumes:
            - name: backups
              persistentVolumeClaim: { claimName: {{ quote .Values.backup.existingClaim }} }
            - name: login
              secret:
                secretName: {{ quote .Values.backup.existingSecret }}
                defaultMode: 0440
                items:
                  - { key: secret, path: secret }
            - name: tmp
              emptyDir: {}
{{- end }}
