{{- $backups := get (.Values.environment | default dict) "MERIDIAN_BACKUP__URL" | toString }}
{{- if hasPrefix "file:///" $backups }}
  {{- $isWritable := false }}
  {{- range concat (.Values.extraVolumeMounts | default list) (list (dict "mountPath" "/var/lib/meridian") (dict "mountPath" "/tmp")) }}
    {{- if and (not .readOnly) (hasPrefix (printf "file://%s/" (clean .mountPath)) (printf "%s/" $backups)) }}
      {{- $isWritable = true }}
    {{- end }}
  {{- end }}
  {{- if not $isWritable }}
    {{- fail (printf "every backup to %s would fail, because the image is read-only: mount a claim there with extraVolumes and extraVolumeMounts" $backups) }}
  {{- end }}
{{- end }}
{{- range $set := include "meridian.sets" . | fromJsonArray }}
{{- $name := $set.name }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "meridian.labels" $ | nindent 4 }}
    {{- include "meridian.setLabels" $set | nindent 4 }}
spec:
  serviceName: {{ $.Release.Name }}-peers
  replicas: {{ if $.Values.stopped }}0{{ else }}{{ len $set.ids }}{{ end }}
  # The first start needs all founders at once.
  podManagementPolicy: Parallel
  # StatefulSets roll independently, so automatic updates could stop a majority at once.
  # An upgrade takes effect when pods are deleted, one after the other.
  updateStrategy:
    type: OnDelete
  selector:
    matchLabels:
      {{- include "meridian.selector" $ | nindent 6 }}
      {{- include "meridian.setLabels" $set | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "meridian.selector" $ | nindent 8 }}
        {{- include "meridian.podLabels" $ | nindent 8 }}
        {{- include "meridian.setLabels" $set | nindent 8 }}
        {{- with $set.role }}
        meridian/role: {{ . }}
        {{- end }}
      {{- with $.Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "meridian.pod" (dict "Values" $.Values "nodeSelector" $set.region.nodeSelector "sysctls" $.Values.sysctls) | nindent 6 }}
      serviceAccountName: {{ include "meridian.serviceAccount" $ }}
      affinity:
        podAntiAffinity:
          {{- if eq ($.Values.antiAffinity | default "required") "preferred" }}
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels:
                    {{- include "meridian.selector" $ | nindent 20 }}
          {{- else }}
          # Two voters on one machine are lost together.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "meridian.selector" $ | nindent 18 }}
          {{- end }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "meridian.selector" $ | nindent 14 }}
      containers:
        - {{- include "meridian.container" $ | nindent 10 }}
          args: [serve, --config, /etc/meridian/{{ if not $set.role }}$(POD_NAME)/{{ end }}node.toml]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            {{- with $set.role }}
            - { name: MERIDIAN_ROLE, value: {{ . }} }
            {{- end }}
            {{- include "meridian.environment" $.Values.environment | indent 12 }}
          {{- with $.Values.envFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - { name: grpc, containerPort: 7400 }
            - { name: peer, containerPort: 7401 }
            - { name: http, containerPort: 7402 }
            - { name: admin, containerPort: 7403 }
          {{- include "meridian.probes" $ | nindent 10 }}
          resources:
            {{- toYaml $.Values.resources | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/meridian }
            # Mounted without subPath, so that renewed certificates arrive without a restart.
            - { name: nodes, mountPath: /etc/meridian, readOnly: true }
            - { name: temporary, mountPath: /tmp }
            {{- with $.Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        {{- with $.Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
        - name: temporary
          emptyDir: {}
        - name: nodes
          {{- if $set.role }}
          secret: { secretName: {{ $name }}, defaultMode: 0440 }
          {{- else }}
          projected:
            defaultMode: 0440
            sources:
              {{- range $ordinal, $node := $set.ids }}
              - secret:
                  name: {{ $.Release.Name }}-node-{{ $node }}
                  items:
                    {{- range ternary (list "node.toml" "public.pem" "public-key.pem" "peer.pem" "peer-key.pem" "ca.pem") (list "node.toml") $.Values.tls }}
                    - { key: {{ . }}, path: {{ $name }}-{{ $ordinal }}/{{ . }} }
                    {{- end }}
              {{- end }}
          {{- end }}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $.Values.storage.className }}
        storageClassName: {{ . }}
        {{- end }}
        resources:
          requests:
            storage: {{ $.Values.storage.size }}
{{- end }}
{{- range $region := .Values.regions }}
{{- if or $region.nodes $region.voters $region.learners }}
---
# For the SDKs of this region.
apiVersion: v1
kind: Service
metadata:
  name: {{ $.Release.Name }}-{{ $region.name }}
  labels:
    {{- include "meridian.labels" $ | nindent 4 }}
    meridian/region: {{ $region.name | quote }}
spec:
  selector:
    {{- include "meridian.selector" $ | nindent 4 }}
    meridian/region: {{ $region.name | quote }}
  ports:
    - { name: grpc, port: 7400, targetPort: grpc }
    - { name: http, port: 7402, targetPort: http }
{{- end }}
{{- end }}
