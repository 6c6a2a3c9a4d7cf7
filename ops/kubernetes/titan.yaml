# Three servers of Titan with TLS and tokens: docs/operations/deploy.md#titan-serve-in-kubernetes
apiVersion: v1
kind: Service
metadata:
  name: titan
  labels: { app.kubernetes.io/name: titan }
spec:
  # Headless: each server has a name of its own, titan-0.titan, and is found before it is ready. It gets ready by finding the others.
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: titan }
  ports:
    - { name: https, port: 7100 }
---
apiVersion: v1
kind: Service
metadata:
  name: titan-client
  labels: { app.kubernetes.io/name: titan }
spec:
  # One address for programs. It leads only to ready servers.
  selector: { app.kubernetes.io/name: titan }
  ports:
    - { name: https, port: 7100 }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: titan
  labels: { app.kubernetes.io/name: titan }
spec:
  maxUnavailable: 1
  selector:
    matchLabels: { app.kubernetes.io/name: titan }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: titan
  labels: { app.kubernetes.io/name: titan }
spec:
  serviceName: titan
  replicas: 3
  # All at once: no server of a new cluster is ready before all three run, so OrderedReady would wait for ever.
  # Updates still go one after the other.
  podManagementPolicy: Parallel
  # A ready server has caught up. Clients get this time to return to it before the next one is stopped.
  # Older versions of Kubernetes ignore it with Parallel. That is safe, because they still wait for readiness.
  minReadySeconds: 10
  selector:
    matchLabels: { app.kubernetes.io/name: titan }
  template:
    metadata:
      labels: { app.kubernetes.io/name: titan }
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      terminationGracePeriodSeconds: 15
      securityContext:
        runAsNonRoot: true
        runAsUser: 1000
        runAsGroup: 1000
        fsGroup: 1000
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: { app.kubernetes.io/name: titan }
      # Only a preference, so that the pods also start on nodes without zones.
      topologySpreadConstraints:
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: titan }
      containers:
        - name: titan
          image: titan
          ports:
            - { name: https, containerPort: 7100 }
          env:
            - name: TITAN_ID
              valueFrom: { fieldRef: { fieldPath: metadata.name } }
            - name: TITAN_PEERS
              value: titan-0=https://titan-0.titan:7100,titan-1=https://titan-1.titan:7100,titan-2=https://titan-2.titan:7100
            - { name: TITAN_DATA_DIR, value: /data/titan }
            - { name: TITAN_TLS_CERT, value: /identity/tls.crt }
            - { name: TITAN_TLS_KEY, value: /identity/tls.key }
            - { name: TITAN_TLS_CA, value: /certs/ca.crt }
            - { name: TITAN_TOKENS, value: /certs/tokens }
            # Of the commands that run here.
            - { name: TITAN_CA, value: /certs/ca.crt }
            - { name: TITAN_ENDPOINTS, value: "https://titan-0.titan:7100,https://titan-1.titan:7100,https://titan-2.titan:7100" }
          # While a server reads its log it does not answer. After that, only one that has stopped is restarted.
          startupProbe:
            httpGet: { path: /livez, port: https, scheme: HTTPS }
            periodSeconds: 2
            failureThreshold: 300
          livenessProbe:
            httpGet: { path: /livez, port: https, scheme: HTTPS }
            timeoutSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: { path: /readyz, port: https, scheme: HTTPS }
            periodSeconds: 5
          # Node's heap, which has all keys, may take half of the memory. Values need the rest:
          # docs/reference/limits.md
          resources:
            requests: { cpu: "1", memory: 2Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: certs, mountPath: /certs, readOnly: true }
            # A StatefulSet can't name a Secret for each pod, so each mounts its two files of a shared one.
            - { name: identities, mountPath: /identity/tls.crt, subPathExpr: $(TITAN_ID).crt, readOnly: true }
            - { name: identities, mountPath: /identity/tls.key, subPathExpr: $(TITAN_ID).key, readOnly: true }
      volumes:
        - name: certs
          secret:
            secretName: titan
            defaultMode: 0400
            items:
              - { key: ca.crt, path: ca.crt }
              - { key: tokens, path: tokens }
        - name: identities
          secret: { secretName: titan, defaultMode: 0400 }
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 10Gi } }
