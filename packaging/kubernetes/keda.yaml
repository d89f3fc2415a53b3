# Lets KEDA start the nodes of the stored pool "kubernetes", instead of `agent pool run`. Set the image and the URL, and create the secret:
#   kubectl create secret generic sheaf-pool --from-file=join=JOIN_TOKEN_FILE --from-file=api=ACL_TOKEN_FILE
# The ACL token only needs to read nodes.
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata: {name: sheaf-pool}
spec:
  secretTargetRef: [{parameter: apiKey, name: sheaf-pool, key: api}]
---
apiVersion: keda.sh/v1alpha1
kind: ScaledJob
metadata: {name: sheaf-pool}
spec:
  pollingInterval: 5
  maxReplicaCount: 20
  rollout: {strategy: gradual} # a change of this file does not kill running clients
  triggers:
    # "desired" is the total. KEDA's default strategy subtracts the Jobs that exist.
    - type: metrics-api
      metadata:
        url: https://sheaf.example.org:7610/v1/pool/kubernetes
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
        containers:
          - name: client
            image: ghcr.io/sheaf-run/agent:VERSION
            args: [pool, join, -token-file, /join/token, -idle, 5m]
            resources: {limits: {cpu: "2", memory: 4Gi}}
            volumeMounts: [{name: join, mountPath: /join}, {name: scratch, mountPath: /tmp}]
        volumes:
          - {name: join, secret: {secretName: sheaf-pool, items: [{key: join, path: token}]}}
          - {name: scratch, emptyDir: {}}
