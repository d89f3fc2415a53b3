//go:build kubernetes

package kubernetes

import (
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
)

// injectSidecar is a JSON patch that puts a container with its own user before the others. It never exits.
const injectSidecar = `[{"op": "add", "path": "/spec/containers/0", "value": {"name": "mesh", "image": "pause:1",
	"securityContext": {"runAsUser": 1337, "runAsNonRoot": true, "allowPrivilegeEscalation": false, "capabilities": {"drop": ["ALL"]}}}}]`

// webhook requires the label team of each pod and Job, refuses the first pod with 409, and gives the others a sidecar. It leaves out the
// server of an installation.
type webhook struct{ pods atomic.Int64 }

func (h *webhook) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var review struct {
		Request struct {
			UID    string
			DryRun bool
			Object struct {
				Kind     string
				Metadata struct{ Labels map[string]string }
			}
		}
	}
	if err := json.NewDecoder(r.Body).Decode(&review); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}
	x, reply := review.Request.Object, map[string]any{"uid": review.Request.UID, "allowed": true}
	reject := func(code int, message string) {
		reply["allowed"], reply["status"] = false, map[string]any{"code": code, "message": message}
	}
	switch {
	case x.Metadata.Labels["app"] == "sheaf":
	case x.Metadata.Labels["team"] == "":
		reject(http.StatusForbidden, "a label is missing:\nteam")
	case x.Kind != "Pod":
	case !review.Request.DryRun && x.Metadata.Labels["job-name"] == "" && h.pods.Add(1) == 1:
		reject(http.StatusConflict, "the quota was modified")
	default:
		reply["patchType"], reply["patch"] = "JSONPatch", []byte(injectSidecar)
	}
	_ = json.NewEncoder(w).Encode(map[string]any{"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": reply})
}

// addWebhook applies the webhook to the team's namespace.
func (u *team) addWebhook() *webhook {
	h := &webhook{}
	server := httptest.NewTLSServer(h)
	u.t.Cleanup(server.Close)
	ca, _ := json.Marshal(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	harness.WriteFile(u.t, u.dir+"/webhook.yaml", fmt.Sprintf(`---
{apiVersion: admissionregistration.k8s.io/v1, kind: MutatingWebhookConfiguration, metadata: {name: %[1]s},
  webhooks: [{name: rules.sheaf.test,
  admissionReviewVersions: [v1], sideEffects: None, namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: %[1]s}},
  rules: [{operations: [CREATE], apiGroups: ["", batch], apiVersions: [v1], resources: [pods, jobs]}],
  clientConfig: {url: %[2]q, caBundle: %[3]s}}]}`, u.namespace, server.URL, ca))
	u.run(`k create -f ../webhook.yaml; await 'k create job x --image x --dry-run=server 2>&1 | grep "label is missing"'`)
	return h
}

// strictSetup serves a bucket over HTTPS with the cluster's certificate, which is in no task's image. copy runs a command on its objects.
const strictSetup = `mkdir -p ~/s3/lake in; echo one > in/a; echo two > in/b; unset ${!AWS_@} SSL_CERT_DIR
export AWS_ENDPOINT_URL=https://10.99.0.1:$port AWS_ACCESS_KEY_ID=key AWS_SECRET_ACCESS_KEY=secret AWS_REGION=us-east-1
export SSL_CERT_FILE=$SHEAF_TEST_CLUSTER/cert.pem
ROOT_ACCESS_KEY=key ROOT_SECRET_KEY=secret versitygw --quiet --port 10.99.0.1:$port --cert $SSL_CERT_FILE \
	--key $SHEAF_TEST_CLUSTER/key.pem posix ~/s3 &> /dev/null & service=$!
await '(: < /dev/tcp/10.99.0.1/$port)'
agent run 'in/*' -o s3://lake/in -- cp {} {out}
k create secret generic aws $(env | sed -n 's/^AWS_/--from-literal=&/p')
pod='{metadata: {labels: {team: lab}}, spec: {containers: [{envFrom: [{secretRef: {name: aws}}], resources: {requests: {cpu: 200m}}}]}}'
copy() {
	agent run "$@" 's3://lake/in/*' -o s3://lake/out -- 'tr a-z A-Z < {} > {out}; echo user $(id -u) ${SSL_CERT_DIR-unchanged}'
	cat ~/s3/lake/out/{a,b} | xargs; k delete secret aws; kill $service
}
`

// loginPlugin makes kubectl get the certificate from a program that counts its calls.
const loginPlugin = `select_namespace
cat > ~/login <<END
#!/usr/bin/python3
import json
print("logging in", file=open("$HOME/logins", "a"))
cert, key = (open("$SHEAF_TEST_CLUSTER/" + name + ".pem").read() for name in ("cert", "key"))
status = {"clientCertificateData": cert, "clientKeyData": key}
print(json.dumps({"apiVersion": "client.authentication.k8s.io/v1beta1", "kind": "ExecCredential", "status": status}))
END
chmod +x ~/login; mkdir ~/'Team Cluster'; cp $KUBECONFIG ~/'Team Cluster/config'
team() { kubectl --kubeconfig ~/'Team Cluster/config' config "$@"; }
team set-credentials plugin --exec-command ~/login --exec-api-version client.authentication.k8s.io/v1beta1
team set-context --current --user plugin
`

// TestStrictCluster runs from bucket to bucket over HTTPS, with a required label, an injected sidecar, a registry that is busy at first,
// and an API that rejects the first pod.
func TestStrictCluster(t *testing.T) {
	needOwnCluster(t)
	s3test.Install(t)
	want := []string{"ONE TWO", "user 65534 unchanged"}
	check := func(t *testing.T, h *webhook, out string) {
		if h.pods.Load() < 2 || !strings.Contains(out, "429 Too Many Requests") {
			t.Errorf("got %d pods and\n%s\nwant one that was refused, and a busy registry", h.pods.Load(), out)
		}
	}
	t.Run("command", func(t *testing.T) {
		u := newTeam(t)
		push(t, "busy/command:1", busybox(t))
		h := u.addWebhook()
		u.run("exits 5 run -image busybox:1.37 -- true", "a label is missing:", "team")
		check(t, h, u.run("port=7071\n"+loginPlugin+strictSetup+`echo "$pod" > ../pod.yaml
			copy -on kubernetes -kubectl "--kubeconfig '$HOME/Team Cluster/config' --as user" -pod ../pod.yaml \
				-image $SHEAF_TEST_REGISTRY/busy/command:1
			echo $(wc -l < ~/logins) login`, append(want, "\n1 login")...))
	})
	t.Run("installed", func(t *testing.T) {
		t.Parallel()
		u := newInstaller(t)
		push(t, "busy/installed:1", busybox(t))
		h := u.addWebhook()
		check(t, h, u.run("port=7072; select_namespace\n"+strictSetup+`
			trap 'kill $(jobs -p) || true; k logs sheaf-0 --tail 20; k delete -f sheaf-1-pods.yaml' EXIT
			`+commands(t, "kubernetes.md")[0]+`
			printf 'pool "pods" {\nmax = 1\nnode {\ncores = 1\nmemory = "2GiB"\nsources = ["s3://lake"]\n}\n' > pool.hcl
			printf 'launcher "kubernetes" { pod = "%s" }\n}\n' "$pod" >> pool.hcl; await 'agent pool apply pool.hcl'
			copy -on cluster -image $SHEAF_TEST_REGISTRY/busy/installed:1`, want...))
	})
}
