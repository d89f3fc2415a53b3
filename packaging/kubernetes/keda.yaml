# Lets KEDA start the nodes of the stored pool "kubernetes", instead of `agent pool run`. Set the image as in pool.hcl. Then:
#   agent pool token kubernetes -server sheaf.sheaf.svc:7611 -ttl 720h > join
#   kubectl -n sheaf create secret generic sheaf-pool --from-file=join --from-file=ca.pem --from-literal=api=ACL_TOKEN
# The ACL token only needs to read nodes. Replace the join token before it expires.
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata: {name: sheaf-pool, namespace: sheaf}
spec:
  secretTargetRef: [{parameter: apiKey, name: sheaf-pool, key: api}, {parameter: ca, name: sheaf-pool, key: ca.pem}]
---
apiVersion: keda.sh/v1alpha1
kind: ScaledJob
metadata: {name: sheaf-pool, namespace: sheaf}
spec:
  pollingInterval: 5
  maxReplicaCount: 20
  rollout: {strategy: gradual} # a change of this file does not kill running clients
  triggers:
    # "desired" is the total. KEDA's default strategy subtracts the Jobs that exist.
    - type: metrics-api
      metadata:
        url: https://sheaf.sheaf.svc:7610/v1/pool/kubernetes
        valueLocation: desired
        targetValue: "1"
        authMode: apiKey
        keyParamName: X-Sheaf-Token
      authenticationRef: {name: sheaf-pool}
  jobTargetRef:
    backoffLimit: 0
    template:
      spec:
        restartPolicy: Never
        automountServiceAccountToken: false
        terminationGracePeriodSeconds: 60 # 20 s for tasks, the rest for their results and checkpoints
        securityContext: {runAsNonRoot: true, runAsUser: 65534, runAsGroup: 65534, seccompProfile: {type: RuntimeDefault}}
        containers:
          - name: client
            image: registry.example.org/tasks:1
            command: [/usr/bin/agent]
            args: [pool, join, -token-file, /join/token, -idle, 5m]
            resources: {limits: {cpu: "2", memory: 4Gi}}
            env: [{name: HOME, value: /tmp}]
            securityContext: {allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}}
            volumeMounts: [{name: join, mountPath: /join}, {name: scratch, mountPath: /tmp}]
        volumes:
          - {name: join, secret: {secretName: sheaf-pool, items: [{key: join, path: token}]}}
          - {name: scratch, emptyDir: {}}
