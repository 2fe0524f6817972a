{{- $names := list }}
{{- range $mirror := .Values.mirrors }}
{{- if has $mirror.name $names }}
  {{- fail (printf "mirror %s is listed twice in mirrors: give each its own name" $mirror.name) }}
{{- end }}
{{- $names = append $names $mirror.name }}
{{- $name := printf "%s-mirror-%s" $.Release.Name $mirror.name }}
{{- $selector := printf "%s\nmeridian/mirror: %q" (include "meridian.mirrorSelector" $) $mirror.name }}
{{- $settings := dict "MERIDIAN_ENDPOINTS" (include "meridian.endpoints" $ | fromJsonArray | join ",") }}
{{- $settings = mergeOverwrite $settings (ternary (dict "MERIDIAN_CA" "ca.pem") dict $.Values.tls) ($mirror.environment | default dict) }}
{{- if not $settings.MERIDIAN_ENDPOINTS }}
  {{- fail (printf "this release has no nodes for mirror %s: set members, or MERIDIAN_ENDPOINTS in its environment" $mirror.name) }}
{{- end }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels:
    {{- include "meridian.labels" $ | nindent 4 }}
spec:
  # The source's kill switches must arrive while one machine is down.
  replicas: 2
  # A mirror has no probe, but it ends at its first look if its token or its arguments are wrong. The old pods then stay.
  minReadySeconds: 15
  strategy:
    rollingUpdate: { maxUnavailable: 0 }
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
  template:
    metadata:
      labels:
        {{- $selector | nindent 8 }}
        {{- include "meridian.podLabels" $ | nindent 8 }}
      {{- with $.Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "meridian.pod" (dict "Values" $.Values "nodeSelector" $mirror.nodeSelector) | nindent 6 }}
      topologySpreadConstraints:
        - topologyKey: kubernetes.io/hostname
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- $selector | nindent 14 }}
      containers:
        - {{- include "meridian.container" $ | nindent 10 }}
          workingDir: /etc/meridian
          args: {{ concat (list "mirror" "run" "--token-file=token") $mirror.args | toJson }}
          env:
            {{- include "meridian.environment" $settings | indent 12 }}
          resources:
            {{- with $mirror.resources }}
            {{- toYaml . | nindent 12 }}
            {{- else }}
            requests: { cpu: 10m, memory: 64Mi }
            limits: { memory: 1Gi }
            {{- end }}
          volumeMounts:
            - { name: files, mountPath: /etc/meridian, readOnly: true }
      volumes:
        - name: files
          secret: { secretName: {{ $name }}, defaultMode: 0440 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels:
    {{- include "meridian.labels" $ | nindent 4 }}
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
{{- end }}
