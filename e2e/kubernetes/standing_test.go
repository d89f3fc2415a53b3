//go:build kubernetes

package kubernetes

import (
	"os"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// newInstaller returns a team that has what docs/kubernetes.md begins with.
func newInstaller(t *testing.T) *team {
	needOwnCluster(t)
	u := createTeam(t)
	u.addThumbnails()
	push(t, "team/agent:1", containerdtest.Image{Entrypoint: []string{"/bin/agent"},
		Files: map[string][]byte{"bin/agent": []byte(harness.ReadFile(t, harness.Binary)),
			"etc/ssl/certs/ca-certificates.crt": []byte(harness.ReadFile(t, os.Getenv("SHEAF_TEST_CLUSTER"), "cert.pem"))}})
	harness.WriteFile(t, u.dir+"/project/sheaf-1-pods.yaml",
		strings.ReplaceAll(harness.ReadFile(t, "../../packaging/kubernetes/pods.yaml"), "ghcr.io/sheaf-run/agent:VERSION", "team/agent:1"))
	return u
}

// install types the commands of docs/kubernetes.md, which end with the README's job, and continues with a script.
func install(t *testing.T, script string, texts ...string) {
	u, blocks := newInstaller(t), commands(t, "kubernetes.md")
	u.run(`select_namespace; k create quota team --hard limits.cpu=100,limits.memory=100Gi
		trap 'kill $(jobs -p) || true; k logs sheaf-0 --all-containers --tail 9; k delete -f sheaf-1-pods.yaml' EXIT
		`+blocks[0]+blocks[1]+"identify $(find result -name image1.jpg)\n"+script, append(texts, "100x75")...)
}

func TestInstallation(t *testing.T) {
	install(t, `[ -z "$(k get jobs -o name)" ]; k logs sheaf-0 --all-containers > log; exits 1 grep -E 'sheaf(_|-(server|client)-)' log`)
}

// TestShellOnInstallation: no command ran a job with shell there, since -image was rejected beside a jobspec.
func TestShellOnInstallation(t *testing.T) {
	install(t, `printf 'job "words" {\ninput "in" { source = "in" }\nshell = "sh count.sh in/a > out/n"\noutput "out" {}\n}\n' > words.hcl
		mkdir in; echo one two > in/a; echo 'wc -w $1' > count.sh
		agent run -on cluster -image busybox:1.37 words.hcl -o counted; cat counted/words/out/n`, "2 in/a")
}

// TestRestart: the server returns with its results and its changed pool.
func TestRestart(t *testing.T) {
	install(t, `k get configmap sheaf -o 'jsonpath={.data.pool\.hcl}' | sed s/20/7/ | agent pool apply -
		kill $!; k delete pod sheaf-0; await 'k wait --for condition=Ready pod/sheaf-0'
		kubectl port-forward sheaf-0 7610 & await 'agent job results thumbnails -o again'
		agent pool status pods | grep 'max  *7'; agent job run -upload thumbnails.hcl`)
}

// TestLauncher runs a launcher outside of Kubernetes, with room for one pod.
func TestLauncher(t *testing.T) {
	needOwnCluster(t)
	u := newTeam(t)
	pushVersion := func(version string) {
		image := busybox(t)
		image.Files["version"] = []byte(version)
		push(t, "private/tool:1", image)
	}
	harness.WriteFile(t, u.dir+"/project/job.hcl", `job "tool" {
		task "t" {
			driver = "containerd" # more
			config {
				image           = "`+ownRegistry+`/private/tool:1"
				registry_secret = "login"
				entrypoint      = ["sh", "-c", "echo $(cat /version) $MODE $(uname -n)"]
			}
		}
	}`)
	harness.WriteFile(t, u.dir+"/project/pool.hcl", `pool "pods" {
		max = 1
		node {
			cores  = 1
			memory = "1GiB"
		}
		launcher "kubernetes" {
			kubectl = ["--as", "user", "-n", "`+u.namespace+`"]
			pod     = "spec: {containers: [{env: [{name: MODE, value: first}], resources: {requests: {cpu: 200m}}}]}"
		}
	}`)
	const tool = "tool() { agent job run job.hcl >&2; agent job logs tool | grep -o '[a-z]* [a-z]* sheaf-.*'; }\n"
	pushVersion("old")
	u.run(`printf 'data_dir = "%s"\nserver { enabled = true }\nclient {\nenabled = true\ndrivers = []\n}\n' ~/data > agent.hcl
		agent start -config agent.hcl &> ../agent.log & echo $! > ../agent.pid
		await 'agent pool apply pool.hcl'; printf team:password | agent secret put login
		agent pool run pods &> ../launcher.log & echo $! > ../launcher.pid`)
	defer u.run(`for p in launcher agent; do kill $(cat ../$p.pid); await "! kill -0 $(cat ../$p.pid)"; done`)
	u.run(tool+`tool | tee first; exits 3 agent run -on cluster -image team/missing:1 -- true; tool | diff first -
		sed 's/# more/\nnetwork = "none"/' job.hcl > isolated.hcl; exits 5 agent job plan isolated.hcl`,
		"old first", "ErrImagePull", "open_network")
	u.run(tool + `sed 's/"tool" {/"long" {\ncount = 1000/; s/echo/sleep 1; echo/; s/# more/\nresources { memory = 64 }/' job.hcl > long.hcl
		agent job run -detach long.hcl
		await "agent job logs long | grep old"; tool; agent job stop long`)
	pushVersion("new")
	u.run(tool+"tool; sed s/first/second/ pool.hcl | agent pool apply -; tool", "new first", "new second")
}
