package regions

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/sheaf"
)

// filesOverRegions: each region lists and reads its own files, and there is one result. A region that is away when the
// run begins holds it up until it is back.
func filesOverRegions(f *federation, t *testing.T) {
	inputs, shares, want := "", "", []string{}
	for _, r := range f.regions() {
		dir := filepath.Join(r.Shared, "logs")
		if err := os.Mkdir(dir, 0o755); err != nil {
			t.Fatal(err)
		}
		for i := range harness.Scale(20, 1000) {
			content := fmt.Sprintf("%s %04d", r.name, i)
			harness.WriteFile(t, filepath.Join(dir, content+".log"), content+"\n")
			want = append(want, content)
		}
		inputs += fmt.Sprintf("  input %[1]q {\n    source = %[2]q\n    mount  = \"/in/%[1]s\"\n    region = %[1]q\n  }\n", r.name, dir)
		shares += fmt.Sprintf("    region %q {\n    }\n", r.name)
	}
	f.eu.cut(inbound, outbound)
	f.us.Submit("files", fmt.Sprintf(`
job "files" {
%s
  split {
    glob       = "/**/*.log"
    batch_size = 2
  }
  multiregion {
%s
    unreachable = "wait"
  }
  task "copy" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "cat /in/*/*.log >/all/all; set -u; : $SHEAF_INPUT_US $SHEAF_INPUT_EU; echo ${node.name} >/nodes/${partition.index}"]
    }
  }
  output "all" {
    path  = "/all"
    merge = "concat"
  }
  output "nodes" {
    path = "/nodes"
  }
}`, inputs, shares))
	home := f.us.Clients[0]
	harness.WaitFor(t, "the run waits for eu", func() bool {
		out, err := f.command(home, "job", "explain", "files")
		return err == nil && strings.Contains(out, "region eu") || strings.Contains(out, "region.eu")
	})
	f.eu.heal()
	f.waitConnected()
	f.us.WaitSuccess("files")

	out := filepath.Join(f.dir, "files")
	if _, err := f.command(f.ap.Clients[0], "job", "results", "-region", "us", "-o", out, "files"); err != nil {
		t.Fatal(err)
	}
	all, err := os.ReadFile(filepath.Join(out, "outputs", "all", "all"))
	if err != nil {
		t.Fatal(err)
	}
	got := strings.Split(strings.TrimSpace(string(all)), "\n")
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("got %d lines, want %d: %.1000q", len(got), len(want), got)
	}
	for _, p := range f.us.Partitions("files") {
		created, err := os.ReadFile(filepath.Join(out, "outputs", "nodes", fmt.Sprint(p.Index)))
		region := f.regions()[p.Index/harness.Scale(10, 500)].name
		if err != nil || p.State != sheaf.PartitionSucceeded || !strings.HasPrefix(string(created), region+"-") {
			t.Errorf("partition %d: want it succeeded in %s, got %s on %q (%v)", p.Index, region, p.State, created, err)
		}
	}
}

// largeOutputsElsewhere: nodes of another region neither publish nor share, so their files must take the way through the servers.
func largeOutputsElsewhere(f *federation, t *testing.T) {
	files := harness.RandomFiles(t, 2, 1<<20)
	f.us.Submit("large", fmt.Sprintf(`job "large" {
  multiregion {
    region "us" { count = 1 }
    region "eu" { count = 1 }
  }
  shell = "cp %s/${partition.index} o"
  output "o" {}
  publish { to = "s3://lake" }
}`, files))
	f.us.WaitSuccess("large")
	harness.CheckPublished(t, filepath.Join(f.s3.Dir, "lake", "large"), files)
	if got, want := f.us.Leader().MustRun("job", "explain", "large"), "it is another region"; !strings.Contains(got, want) {
		t.Errorf("got %q, want it to contain %q", got, want)
	}
	if first := f.us.Servers[0]; f.us.Leader() == first { // clients asked the first server, which denied what it had not learned yet
		first.MustRun("operator", "raft", "transfer-leadership")
	}
	f.us.Submit("compare", fmt.Sprintf(`job "compare" {
  count = 4
  input "i" {
    source    = "job://large/o"
    broadcast = true
  }
  shell = "diff -r i/ %s"
  retry { attempts = 1 }
}`, files))
	f.us.WaitSuccess("compare")
}
