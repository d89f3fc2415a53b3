package pipelines

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// gated runs its partitions in turn. The second fails or waits while the directory $RAN.fail or $RAN.wait exists.
const gated = `
job "first" {
  split { sweep = { n = "1..2" } }
  parallelism { constant = 1 }
  shell = <<-EOT
    echo ${row.n} >> "$RAN"
    if [ ${row.n} = 2 ]; then [ ! -d "$RAN.fail" ] || exit 7; [ ! -d "$RAN.wait" ] || exec sleep 600; fi
    echo ${row.n} > parts/${row.n}
  EOT
  output "parts" {}
}

job "second" {
  input "parts" { source = "job://first/parts" }
  shell = "echo second >> \"$RAN\"; cat parts/* | tee all/all"
  output "all" {}
}

job "other" {
  shell = "echo other >> \"$RAN\""
}
`

func TestFinishedWorkIsKept(t *testing.T) {
	t.Parallel()
	for _, signal := range []syscall.Signal{0, syscall.SIGINT, syscall.SIGKILL} {
		t.Run(signal.String(), func(t *testing.T) {
			p, args := newProject(t), []string{"run", "p.hcl", "-only", "second", "-o", "out"}
			p.write("p.hcl", gated)
			gate := filepath.Join(p.home, "ran.wait")
			if signal == 0 {
				gate = filepath.Join(p.home, "ran.fail")
			}
			if err := os.Mkdir(gate, 0o755); err != nil {
				t.Fatal(err)
			}
			if signal == 0 {
				if out, want := p.run("state", 3, args...), "second did not run: it needs first"; !strings.Contains(out, want) {
					t.Errorf("got\n%s\nwant %q", out, want)
				}
			} else {
				interrupt(t, p, signal, args)
			}
			if err := os.Remove(gate); err != nil {
				t.Fatal(err)
			}
			p.ran()
			if out, want := p.run("state", 0, "run", "p.hcl", "-dry-run"), "1 of 2 partitions"; !strings.Contains(out, want) {
				t.Errorf("got the plan\n%s\nwant %q", out, want)
			}
			p.run("state", 0, args...)
			if got, want := p.ran(), []string{"2", "second"}; !slices.Equal(got, want) {
				t.Errorf("got runs of %q, want %q", got, want)
			}
			if got := p.tree("out")["second/all/all"]; got != "1\n2\n" {
				t.Errorf("got %q, want both parts", got)
			}
		})
	}
}

// interrupt sends a signal to a run of gated once its second partition has started.
func interrupt(t *testing.T, p *project, signal syscall.Signal, args []string) {
	t.Helper()
	cmd := p.command("state", args...)
	process := harness.StartDaemon(t, cmd)
	harness.WaitFor(t, "the second partition", func() bool { return strings.Contains(harness.ReadFile(t, p.home, "ran"), "2") })
	if err := cmd.Process.Signal(signal); err != nil {
		t.Fatal(err)
	}
	<-process.Exited()
	if got := process.State().ExitCode(); signal == syscall.SIGINT && got != 130 {
		t.Errorf("got exit code %d, want 130\n%s", got, process.Log())
	}
}

// TestGroupsStayWhole: ${item.key} in a script once gave each file of a group its own partition.
func TestGroupsStayWhole(t *testing.T) {
	t.Parallel()
	p := newProject(t)
	for _, name := range []string{"a b_R1", "a b_R2", "c_R1", "c_R2"} {
		p.write("reads/"+name, name+"\n")
	}
	p.write("p.hcl", `job "pairs" {
  input "reads" { source = "reads" }
  split {
    glob     = "*"
    group_by = "([^/]*)_R[12]"
  }
  shell = "cat reads/${item.key}_R{1,2} > both/${item.key}"
  output "both" {}
}`)
	p.run("state", 0, "run", "p.hcl", "-o", "out")
	want := map[string]string{"./": "", "a b": "a b_R1\na b_R2\n", "c": "c_R1\nc_R2\n"}
	if got := p.tree("out/pairs/both"); !maps.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
