package upgrade

import (
	"context"
	"strings"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// transientJob runs only on transient clients, and reads a result that lasting clients store.
const transientJob = `job "borrowed" {
  input "book" {
    source = "job://ledger/book"
    mount  = "/book"
  }
  constraint {
    attribute = "${node.class}"
    value     = "borrowed"
  }
  task "copy" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "test -s $SHEAF_INPUT_BOOK/book && echo read"]
    }
  }
}`

// checkTransientClient runs a job on a transient client, and reads its log after the client has left.
func (u *rollingUpgrade) checkTransientClient() {
	u.t.Helper()
	token := harness.Query(u.Cluster, "create a join token", func(ctx context.Context, a *harness.Agent) (api.NewJoinToken, error) {
		return a.API.CreateJoinToken(ctx, api.JoinTokenRequest{Pool: "spot"})
	})
	config := u.Dir + "/transient.hcl"
	harness.WriteFile(u.t, config, harness.ClientBlock(`class = "borrowed"`, `drivers = ["exec"]`))
	client := harness.Join(u.t, token.Token, "-config", config)
	u.Submit("borrowed", transientJob)
	u.WaitSuccess("borrowed")
	if err := client.Stop(); err != nil {
		u.t.Fatal(err)
	}
	client.WaitExit(0, "leaving")
	if got := u.Leader().MustRun("job", "logs", "borrowed/0"); !strings.HasSuffix(got, "read\n") {
		u.t.Errorf("got log %q, want %q", got, "read")
	}
}
