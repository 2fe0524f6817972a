{{- $upstreams := include "meridian.endpoints" . | fromJsonArray }}
{{- range $region := .Values.regions }}
{{- if $region.edges }}
{{- $name := printf "%s-%s-edge" $.Release.Name $region.name }}
{{- $selector := printf "%s\nmeridian/region: %q" (include "meridian.edgeSelector" $) $region.name }}
{{- $settings := dict
  "MERIDIAN_CLUSTER_ID" (required "edges need edges.clusterId: set it to the cluster_id of the nodes" ($.Values.edges).clusterId)
  "MERIDIAN_REGION" $region.name
  "MERIDIAN_DATA_DIR" "/var/lib/meridian"
  "MERIDIAN_LISTEN__SDK_GRPC" "0.0.0.0:7404"
  "MERIDIAN_LISTEN__HTTP" "0.0.0.0:7402"
  "MERIDIAN_LISTEN__ADMIN" "0.0.0.0:7403"
  "MERIDIAN_UPSTREAM__ENDPOINTS" ($.Values.edges.upstreams | default $upstreams | join "," | required "this release has no nodes for its edges to follow: set members or edges.upstreams")
  "MERIDIAN_UPSTREAM__TOKEN_FILE" "/etc/meridian/token" }}
{{- $tls := dict
  "MERIDIAN_UPSTREAM__CA_FILE" "/etc/meridian/ca.pem"
  "MERIDIAN_TLS__CERTIFICATE_FILE" "/etc/meridian/public.pem"
  "MERIDIAN_TLS__KEY_FILE" "/etc/meridian/public-key.pem" }}
{{- $settings = mergeOverwrite $settings (ternary $tls (dict "MERIDIAN_INSECURE" "true") $.Values.tls) ($.Values.edges.environment | default dict) }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ $name }}
  labels:
    {{- include "meridian.labels" $ | nindent 4 }}
spec:
  {{- if not $.Values.edges.autoscaled }}
  replicas: {{ $region.edges }}
  {{- end }}
  # A new edge cannot start while the members are down, so an old one stays until its successor is ready.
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
      {{- include "meridian.pod" (dict "Values" $.Values "nodeSelector" $region.nodeSelector) | nindent 6 }}
      containers:
        - {{- include "meridian.container" $ | nindent 10 }}
          args: [edge]
          env:
            {{- include "meridian.environment" $settings | indent 12 }}
          {{- with $.Values.edges.envFrom }}
          envFrom:
            {{- toYaml . | nindent 12 }}
          {{- end }}
          ports:
            - { name: sdk-grpc, containerPort: 7404 }
            - { name: http, containerPort: 7402 }
            - { name: admin, containerPort: 7403 }
          {{- include "meridian.probes" $ | nindent 10 }}
          resources:
            {{- $.Values.edges.resources | default $.Values.resources | toYaml | nindent 12 }}
          volumeMounts:
            - { name: data, mountPath: /var/lib/meridian }
            - { name: files, mountPath: /etc/meridian, readOnly: true }
      volumes:
        - { name: data, emptyDir: {} }
        - name: files
          secret: { secretName: {{ $.Release.Name }}-edge, defaultMode: 0440 }
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "meridian.labels" $ | nindent 4 }}
  {{- with $.Values.edges.serviceAnnotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ $.Values.edges.serviceType | default "ClusterIP" }}
  {{- if has $.Values.edges.serviceType (list "NodePort" "LoadBalancer") }}
  # Keeps the addresses of clients, which limits and network policies go by.
  externalTrafficPolicy: Local
  {{- end }}
  selector:
    {{- $selector | nindent 4 }}
  ports:
    - { name: grpc, port: 7400, targetPort: sdk-grpc }
    - { name: http, port: 7402, targetPort: http }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ $name }}
  labels:
    {{- include "meridian.labels" $ | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- $selector | nindent 6 }}
{{- end }}
{{- end }}
