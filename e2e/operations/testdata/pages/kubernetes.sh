# Stands in for a cluster: it takes the files that exist. `make pool-test` types the same commands against a real API server.
touch ~/sheaf-v1-kubernetes.yaml
cat > /usr/local/bin/kubectl <<'END'
#!/bin/sh
set -eu
case "$*" in
'create namespace sheaf' | '-n sheaf rollout status statefulset/sheaf-server') ;;
'-n sheaf create secret generic '* | 'apply -f '*)
  for arg; do
    case $arg in --from-file=* | *.yaml) [ -s "${arg#--from-file=}" ] || [ -e "$arg" ] ;; esac
  done ;;
*) echo "kubectl $*: not known here" >&2 && exit 1 ;;
esac
END
chmod +x /usr/local/bin/kubectl
