{{- if (.Values.offline).args }}
{{- if not .Values.stopped }}
  {{- fail "offline.args works on the volume of a stopped node: set stopped=true" }}
{{- end }}
{{- $id := int64 .Values.offline.node | toString }}
{{- $node := dict }}
{{- range $set := include "meridian.sets" . | fromJsonArray }}
  {{- range $ordinal, $other := $set.ids }}
    {{- if eq $other $id }}
      {{- $node = dict "region" $set.region "claim" (printf "data-%s-%d" $set.name $ordinal) }}
    {{- end }}
  {{- end }}
{{- end }}
{{- if not $node }}
  {{- fail (printf "offline.node is %s: name one of the ids in regions" $id) }}
{{- end }}
---
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ .Release.Name }}-offline
  labels:
    {{- include "meridian.labels" $ | nindent 4 }}
  annotations:
    # Helm waits for a hook, fails with it, and keeps it with its log until the next one.
    helm.sh/hook: post-install,post-upgrade
spec:
  backoffLimit: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: meridian-offline
        app.kubernetes.io/instance: {{ .Release.Name }}
        {{- include "meridian.podLabels" $ | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "meridian.pod" (dict "Values" $.Values "nodeSelector" $node.region.nodeSelector) | nindent 6 }}
      serviceAccountName: {{ include "meridian.serviceAccount" $ }}
      restartPolicy: Never
      containers:
        - {{- include "meridian.container" $ | nindent 10 }}
          args: {{ toStrings .Values.offline.args | toJson }}
          env:
            - { name: MERIDIAN_CONFIG, value: /etc/meridian/node.toml }
            {{- include "meridian.environment" .Values.environment | indent 12 }}
          {{- with $.Values.envFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          {{- with $.Values.resources }}
          resources:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            # A restore downloads the backup beside the data directory.
            - { name: download, mountPath: /var/lib }
            - { name: data, mountPath: /var/lib/meridian }
            - { name: files, mountPath: /etc/meridian, readOnly: true }
            - { name: survivors, mountPath: /etc/survivors, readOnly: true }
            - { name: temporary, mountPath: /tmp }
            {{- with $.Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - { name: download, emptyDir: {} }
        - { name: temporary, emptyDir: {} }
        - name: data
          persistentVolumeClaim: { claimName: {{ $node.claim }} }
        - name: files
          secret: { secretName: {{ .Release.Name }}-node-{{ $id }}, defaultMode: 0440 }
        - name: survivors
          configMap: { name: {{ .Release.Name }}-survivors, optional: true }
        {{- with $.Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
{{- end }}
