//go:build kubernetes

package kubernetes

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/everywhere"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// testColumn runs the table as a team. Each row begins with setUp.
func (u *team) testColumn(t *testing.T, name, setUp string) {
	for name, image := range everywhere.Images(t) {
		push(t, name, image)
	}
	push(t, "library/debian:13", everywhere.Images(t)["python"])
	example := everywhere.BuildExample(t)
	everywhere.Column{Name: name, Registry: ownRegistry,
		Dir: func(t *testing.T) string {
			dir, err := os.MkdirTemp(u.dir, "row")
			if err != nil {
				t.Fatal(err)
			}
			return dir + "/project"
		},
		Run: func(t *testing.T, dir, script string) string {
			row := *u
			row.t = t
			row.run(fmt.Sprintf("mkdir -p %[1]s; cd %[1]s; WASM_EXAMPLE=%s; %s\n{\n%s\n} > ../got", dir, example, setUp, script))
			return harness.ReadFile(t, dir, "../got")
		},
	}.Test(t)
}

func TestEverywhereInPods(t *testing.T) {
	needOwnCluster(t)
	createTeam(t).testColumn(t, "pods", `run_on_target() {
		agent job run -on kubernetes -kubectl "--as user -n $NAMESPACE" -pod ~/small.yaml -image debian:13 "$@"
	}`)
}

func TestEverywhereInstalled(t *testing.T) {
	u := newInstaller(t)
	defer u.run(`kill $(cat ~/forward); k delete -f sheaf-1-pods.yaml`)
	u.run(strings.Join([]string{"select_namespace", commands(t, "kubernetes.md")[0],
		"kubectl port-forward sheaf-0 7610 &> /dev/null & echo $! > ~/forward; await 'agent job list'"}, "\n"))
	u.testColumn(t, "installed", `is_standing=1; run_on_target() { agent job run -upload "$@"; }`)
}
