# Sheaf in the current namespace: one server that stores all results, and a launcher that runs each task in a pod of its own image.
# It needs Kubernetes 1.29, and a default storage class. See docs/kubernetes.md. `make packages` sets the version of the image.
apiVersion: v1
kind: ConfigMap
metadata: {name: sheaf}
data:
  # Further settings of the agent. The client runs no tasks. To publish to a bucket, it needs an s3 block.
  agent.hcl: |
    client {
      drivers = []
    }
  # The first pool. Change it later with `agent pool apply`.
  pool.hcl: |
    pool "pods" {
      max  = 20
      idle = "1m" # a pod starts in seconds, and an idle one keeps its memory from other teams
      node { # the largest pod
        cores  = 16
        memory = "64GiB"
      }
      launcher "kubernetes" {
        image = "debian:13" # for jobs that name none
      }
    }
---
apiVersion: v1
kind: ServiceAccount
metadata: {name: sheaf}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {name: sheaf}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: edit}
subjects: [{kind: ServiceAccount, name: sheaf}]
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: sheaf}
spec:
  serviceName: sheaf
  podManagementPolicy: Parallel # so that a corrected image replaces a pod that has never been ready
  selector:
    matchLabels: {app: sheaf}
  template:
    metadata:
      labels: {app: sheaf}
      annotations: {kubectl.kubernetes.io/default-container: launcher}
    spec:
      serviceAccountName: sheaf
      enableServiceLinks: false
      terminationGracePeriodSeconds: 90
      securityContext:
        runAsNonRoot: true
        runAsUser: 65534
        runAsGroup: 65534
        fsGroup: 65534
        fsGroupChangePolicy: OnRootMismatch # the keys stay private
        seccompProfile: {type: RuntimeDefault}
      initContainers:
        - name: keys
          image: ghcr.io/sheaf-run/agent:VERSION
          args: [cluster, init, -client, -advertise, 127.0.0.1, -hide-tokens]
          env: &env [{name: HOME, value: /data}]
          resources: &small
            requests: {cpu: 100m, memory: 128Mi}
            limits: {cpu: "1", memory: 512Mi}
          securityContext: &restricted
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts: &mounts
            - {name: data, mountPath: /data}
            - {name: configuration, mountPath: /etc/sheaf}
            - {name: tmp, mountPath: /tmp}
        - name: server
          image: ghcr.io/sheaf-run/agent:VERSION
          restartPolicy: Always # it starts before the launcher, and stops after it
          args: [start, -config, /data/.config/sheaf/agent.d, -config, /etc/sheaf/agent.hcl]
          startupProbe:
            exec: {command: [agent, pool, list]}
            periodSeconds: 1
            timeoutSeconds: 10
            failureThreshold: 600
          resources:
            requests: {cpu: 250m, memory: 512Mi}
            limits: {cpu: "2", memory: 4Gi}
          env: *env
          securityContext: *restricted
          volumeMounts: *mounts
        - name: pool
          image: ghcr.io/sheaf-run/agent:VERSION
          args: [pool, apply, -if-missing, /etc/sheaf/pool.hcl]
          resources: *small
          env: *env
          securityContext: *restricted
          volumeMounts: *mounts
      containers:
        - name: launcher
          image: ghcr.io/sheaf-run/agent:VERSION
          args: [pool, run, pods]
          resources: *small
          env: *env
          securityContext: *restricted
          volumeMounts: *mounts
      volumes:
        - {name: configuration, configMap: {name: sheaf}}
        - {name: tmp, emptyDir: {}}
  volumeClaimTemplates:
    - metadata: {name: data}
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 100Gi}
