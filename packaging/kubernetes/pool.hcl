# A pool whose nodes are Kubernetes Jobs. Set the image, then, where kubectl has your credentials:
#   agent pool apply pool.hcl && agent pool run kubernetes
pool "kubernetes" {
  max = 20

  node { # keep it equal to the resources below
    cores  = 2
    memory = "4GiB"
  }

  launcher "command" {
    # The token goes from stdin into a secret, which is deleted with its Job.
    start = <<-EOF
      token=$(base64 | tr -d '\n')
      uid=$(kubectl create -o jsonpath='{.metadata.uid}' -f - <<END
      apiVersion: batch/v1
      kind: Job
      metadata: {name: $SHEAF_LAUNCH, labels: {sheaf-group: $SHEAF_LAUNCH_GROUP}}
      spec:
        backoffLimit: 0
        ttlSecondsAfterFinished: 600
        template:
          metadata: {labels: {sheaf-group: $SHEAF_LAUNCH_GROUP}}
          spec:
            restartPolicy: Never
            automountServiceAccountToken: false
            containers:
              - name: client
                image: ghcr.io/sheaf-run/agent:VERSION
                args: [pool, join, -token-file, /join/token, -config, /join/client.hcl$(printf ', "%s"' $SHEAF_JOIN_ARGS)]
                resources: {limits: {cpu: "2", memory: 4Gi}}
                volumeMounts: [{name: join, mountPath: /join}, {name: scratch, mountPath: /tmp}]
            volumes: [{name: join, secret: {secretName: $SHEAF_LAUNCH}}, {name: scratch, emptyDir: {}}]
      END
      )
      kubectl create -f - <<END || { kubectl delete job "$SHEAF_LAUNCH"; exit 1; }
      apiVersion: v1
      kind: Secret
      metadata:
        name: $SHEAF_LAUNCH
        ownerReferences: [{apiVersion: batch/v1, kind: Job, name: $SHEAF_LAUNCH, uid: "$uid"}]
      data: {token: $token, client.hcl: $(printf %s "$SHEAF_JOIN_CONFIG" | base64 | tr -d '\n')}
      END
    EOF

    list = <<-EOF
      kubectl get jobs -l "sheaf-group=$SHEAF_LAUNCH_GROUP" -o go-template='{{range .items}}{{.metadata.name}}
        {{- if .status.succeeded}} done{{else if .status.failed}} failed see kubectl logs job/{{.metadata.name}}
        {{- else if .status.ready}} running{{else}} queued{{end}}{{"\n"}}{{end}}'
    EOF

    # If the pod has just started, its client gets SIGTERM and leaves in order.
    cancel = "kubectl delete job --ignore-not-found $SHEAF_LAUNCH"
  }
}
