package jobspec_test

import (
	"fmt"
	"testing"

	"github.com/sheaf-run/agent/jobspec"
)

// TestBackupsOnlyWithoutNetwork guards against exec tasks, which have the machine's network, that sent their requests twice.
func TestBackupsOnlyWithoutNetwork(t *testing.T) {
	for driver, isolates := range map[string]bool{"exec": false, "some-plugin": false, "wasm": true, "containerd": true, "mock": true} {
		for network, closed := range map[string]bool{"": true, `network = "none"`: true, `network = "host"`: false} {
			for setting, want := range map[string]bool{"": isolates && closed, "backups = true": true, "backups = false": false} {
				text := fmt.Appendf(nil, "job \"j\" {\n%s\ntask \"t\" {\ndriver = %q\n%s\n}\n}\n", setting, driver, network)
				for _, step := range []string{"parsed", "printed and parsed again"} {
					job, _, err := jobspec.Eval(jobspec.Source{Name: "j.hcl", Data: text}, jobspec.Options{})
					if err != nil {
						t.Fatal(err)
					}
					if job.Backups != want {
						t.Errorf("%s, %s, %s, %s: got backups = %t, want %t", driver, network, setting, step, job.Backups, want)
					}
					text = jobspec.Write(job)
				}
			}
		}
	}
}
