{{- range $region := .Values.regions }}
{{- $name := printf "%s-%s" $.Release.Name $region.name }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  labels:
    {{- include "meridian.labels" $ | nindent 4 }}
    meridian/region: {{ $region.name }}
spec:
  serviceName: {{ $.Release.Name }}-peers
  replicas: {{ len $region.nodes }}
  # The first start needs all founders at once.
  podManagementPolicy: Parallel
  # StatefulSets roll independently, so automatic updates could stop a majority at once.
  # An upgrade takes effect when pods are deleted, one after the other.
  updateStrategy:
    type: OnDelete
  selector:
    matchLabels:
      {{- include "meridian.selector" $ | nindent 6 }}
      meridian/region: {{ $region.name }}
  template:
    metadata:
      labels:
        {{- include "meridian.labels" $ | nindent 8 }}
        meridian/region: {{ $region.name }}
      {{- with $.Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      {{- with $.Values.imagePullSecrets }}
      imagePullSecrets:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $.Values.priorityClassName }}
      priorityClassName: {{ . }}
      {{- end }}
      # Handing over leadership and ending streams takes under twenty seconds.
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsNonRoot: true
        runAsUser: 65532
        runAsGroup: 65532
        fsGroup: 65532
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile:
          type: RuntimeDefault
      {{- with $region.nodeSelector }}
      nodeSelector:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with $.Values.tolerations }}
      tolerations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
      affinity:
        podAntiAffinity:
          # Two voters on one machine are lost together.
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels:
                  {{- include "meridian.selector" $ | nindent 18 }}
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "meridian.selector" $ | nindent 14 }}
      containers:
        - name: meridian
          image: "{{ $.Values.image.repository }}:{{ $.Values.image.tag | default $.Chart.AppVersion }}"
          imagePullPolicy: {{ $.Values.image.pullPolicy }}
          args: [serve, --config, /etc/meridian/$(POD_NAME)/node.toml]
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            {{- range $variable, $value := $.Values.environment }}
            - name: {{ $variable }}
              value: {{ $value | quote }}
            {{- end }}
          ports:
            - { name: grpc, containerPort: 7400 }
            - { name: peer, containerPort: 7401 }
            - { name: http, containerPort: 7402 }
            - { name: admin, containerPort: 7403 }
          # Also succeeds while the node reads its disk or waits for peers.
          livenessProbe:
            httpGet:
              path: /livez
              port: admin
              scheme: {{ ternary "HTTPS" "HTTP" $.Values.tls }}
            initialDelaySeconds: 5
            periodSeconds: 10
            timeoutSeconds: 5
          # A stopping node reports not ready for one second before it refuses reads.
          readinessProbe:
            httpGet:
              path: /readyz
              port: admin
              scheme: {{ ternary "HTTPS" "HTTP" $.Values.tls }}
            periodSeconds: 1
            timeoutSeconds: 2
            failureThreshold: 1
          resources:
            {{- toYaml $.Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities:
              drop: [ALL]
          volumeMounts:
            - { name: data, mountPath: /var/lib/meridian }
            # Mounted without subPath, so that renewed certificates arrive without a restart.
            - { name: nodes, mountPath: /etc/meridian, readOnly: true }
            - { name: temporary, mountPath: /tmp }
      volumes:
        - name: temporary
          emptyDir: {}
        - name: nodes
          projected:
            defaultMode: 0440
            sources:
              {{- range $ordinal, $node := $region.nodes }}
              - secret:
                  name: {{ $.Release.Name }}-node-{{ $node }}
                  items:
                    {{- range ternary (list "node.toml" "public.pem" "public-key.pem" "peer.pem" "peer-key.pem" "ca.pem") (list "node.toml") $.Values.tls }}
                    - { key: {{ . }}, path: {{ $name }}-{{ $ordinal }}/{{ . }} }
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
---
# For the SDKs of this region.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  labels:
    {{- include "meridian.labels" $ | nindent 4 }}
    meridian/region: {{ $region.name }}
spec:
  selector:
    {{- include "meridian.selector" $ | nindent 4 }}
    meridian/region: {{ $region.name }}
  ports:
    - { name: grpc, port: 7400, targetPort: grpc }
    - { name: http, port: 7402, targetPort: http }
{{- end }}
