package upgrade

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/sheaf"
)

// putFollower stores a job that joins the files of its inputs, each of which is a job or a shared directory. It starts when any changes.
func (c *cluster) putFollower(name, filter string, inputs ...string) {
	var blocks, names, files string
	for i, in := range inputs {
		source := "job://" + in + "/out"
		if in[0] == '/' {
			source = "file://" + c.Shared + in
		}
		blocks += fmt.Sprintf("input \"in%d\" { source = %q }\n", i, source)
		names, files = names+fmt.Sprintf(`"in%d",`, i), files+fmt.Sprintf(" in%d/data", i)
	}
	job := c.Parse(fmt.Sprintf("job %q {\n%strigger {\n on_change = [%s]\n poll = \"1s\"\n}\nshell = %q\noutput \"out\" {}\n}",
		name, blocks, names, "cat"+files+" | "+filter+" | tee out/data"))
	harness.Query(c.Cluster, "store "+name, func(ctx context.Context, a *harness.Agent) (sheaf.Standing, error) {
		return a.API.PutStanding(ctx, job)
	})
}

// waitChain waits until the leader has polled all jobs and they are idle, and the latest run of one has printed a text. It returns the
// number of runs of each job.
func (c *cluster) waitChain(name, want string) map[string]int {
	c.T.Helper()
	harness.WaitFor(c.T, name+" prints "+want, func() bool {
		if !strings.Contains(c.cli().Run("job", "logs", name).Stdout, want) {
			return false
		}
		jobs, _, err := c.Leader().API.AllStanding(c.T.Context(), "", api.Read{})
		return err == nil && !slices.ContainsFunc(jobs, func(x sheaf.Standing) bool {
			return x.Watch == nil || x.Watch.Looked == nil || len(x.Unread) > 0 || x.Run != nil && !x.Run.Status.Terminal()
		})
	})
	counts := map[string]int{}
	for _, r := range c.Runs() {
		counts[r.Name]++
	}
	return counts
}

// TestChainsContinue: through an upgrade, a healthy chain starts one run of each job for each change, and no other. A chain whose
// lookup table is deleted stops in 0.6.0, and starts again after the upgrade. Later releases repeat the table's run, so that chain is
// healthy too.
func TestChainsContinue(t *testing.T) {
	eachReleaseSince(t, level.Hidden, func(t *testing.T, from *release) {
		c := startCluster(t, from, 1, 1)
		put := func(dir, content string) {
			harness.WriteFile(t, filepath.Join(c.Shared, "next"), content)
			path := filepath.Join(c.Shared, dir)
			if err := errors.Join(os.MkdirAll(path, 0o755), os.Rename(filepath.Join(c.Shared, "next"), path+"/data")); err != nil {
				t.Fatal(err)
			}
		}
		put("texts", "a")
		put("rates", "rate")
		put("orders", "first")
		put("quiet", "q")
		c.putFollower("source", "cat", "/texts")
		c.putFollower("upper", "tr a-z A-Z", "source")
		c.putFollower("size", "wc -c | tr -dc 0-9", "source") // its result never changes
		c.putFollower("below-size", "cat", "size")
		c.putFollower("join", "cat", "upper", "below-size")
		c.putFollower("rates", "cat", "/rates")
		c.putFollower("priced", "cat", "rates", "/orders")
		c.putFollower("expired", "cat", "/quiet")
		c.putFollower("idle", "cat", "expired")
		c.waitChain("join", "A1")
		c.waitChain("priced", "ratefirst")
		c.waitChain("idle", "q")
		for _, r := range c.Runs() { // as retention does after a week
			if r.Name == "rates" || r.Name == "expired" || r.Name == "idle" {
				c.cli().MustRun(t, "job", "delete", string(r.ID))
			}
		}
		put("orders", "second")
		put("texts", "b")
		repeatsDeleted := from.level >= level.Chains
		if repeatsDeleted {
			c.waitChain("priced", "ratesecond")
		}
		want := c.waitChain("join", "B1")
		if repeatsDeleted && (want["rates"] != 1 || want["priced"] != 2 || want["expired"]+want["idle"] != 0) {
			t.Fatalf("in the release: got the runs %v, want 1 of rates, 2 of priced, and none of expired and idle", want)
		}
		change := func(text string) {
			t.Helper()
			put("texts", text)
			for _, name := range []string{"source", "upper", "size", "join"} {
				want[name]++
			}
			put("orders", text)
			c.waitChain("priced", "rate"+text)
			want["priced"]++
			if got := c.waitChain("join", strings.ToUpper(text)+"1"); !maps.Equal(got, want) {
				t.Fatalf("after the text %q: got the runs %v, want %v", text, got, want)
			}
		}
		c.stopAndUpgrade()
		if !repeatsDeleted {
			c.waitChain("priced", "ratesecond")
			want["rates"], want["priced"] = 1, 2
		}
		change("c")
		change("d")
	})
}
