package pipelines

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/e2e/harness"
)

var seed = flag.Uint64("seed", 1, "seed of TestEditsEqualRunFromNothing")

// shuffle has a script next to the file, which names another one, and a program in PATH.
const shuffle = `
variable "title" { default = "words" }

job "total" {
  input "counts" { source = "job://count/counts" }
  shell = "echo total >> \"$RAN\"; { echo ${var.title}; grep . counts/*; } > total/all"
  output "total" {}
}

job "map" {
  input "texts" { source = "texts" }
  input "stop" {
    source    = "stop"
    broadcast = true
  }
  split { glob = "*.txt" }
  shell = "echo map ${item.name} >> \"$RAN\"; ./map.sh ${item.name}"
  output "keys" {}
}

job "count" {
  input "keys" { source = "job://map/keys" }
  split { glob = "*/" }
  shell = "echo count ${item.name} >> \"$RAN\"; cat keys/${item.name}/* | tally > counts/${item.name}"
  output "counts" {}
}
`

// TestEditsEqualRunFromNothing: after each edit, the outputs are those of a run without state, and only affected partitions have run.
func TestEditsEqualRunFromNothing(t *testing.T) {
	t.Parallel()
	p, r := newProject(t), rand.New(rand.NewPCG(*seed, 0))
	texts, title := []string{"a.txt", "-b c.txt", "$(d).txt"}, "words"
	words := func() (s string) {
		for range 3 {
			s += fmt.Sprintf("%c%d\n", 'k'+r.IntN(5), r.IntN(1e6))
		}
		return s
	}
	// Each edit returns the tasks that it affects directly, as a prefix of their names.
	writeText := func(name string) string { p.write("texts/"+name, words()); return "map " + name }
	scripts := []func() string{
		func() string {
			p.write("map.sh", fmt.Sprintf("#!/bin/bash\n. lib/suffix.sh\nfor w in $(grep -vf stop/list \"texts/$1\"); do\n"+
				"mkdir -p keys/${w:0:1}; echo $w$suffix%d >> \"keys/${w:0:1}/x$1\"; done\n", r.Int()))
			return "map "
		},
		func() string { p.write("lib/suffix.sh", fmt.Sprintf("suffix=%d\n", r.Int())); return "map " },
		func() string { p.write("stop/list", fmt.Sprintf("^%c\nz%d\n", 'k'+r.IntN(5), r.Int())); return "map " },
		func() string {
			p.write("bin/tally", fmt.Sprintf("#!/bin/sh\nsort; echo %d\n", r.Int()))
			return "count "
		},
	}
	edits := append(slices.Clone(scripts),
		func() string { return writeText(texts[r.IntN(len(texts))]) },
		func() string {
			texts = append(texts, fmt.Sprint(r.Int(), ".txt"))
			return writeText(texts[len(texts)-1])
		},
		func() string {
			i := r.IntN(len(texts))
			if err := os.Remove(filepath.Join(p.dir, "texts", texts[i])); err != nil {
				t.Fatal(err)
			}
			texts = slices.Delete(texts, i, i+1)
			return "nothing"
		},
		func() string { title = fmt.Sprint(r.Int()); return "total" },
		func() string { p.write("p.hcl", "# p.hcl, with a comment\n"+shuffle); return "nothing" },
	)
	p.write("p.hcl", shuffle)
	for _, write := range scripts {
		write()
	}
	for _, name := range texts {
		writeText(name)
	}
	p.run("state", 0, "run", "p.hcl", "-o", "out")
	for step, i := range r.Perm(len(edits)) {
		before := p.tree("out")
		p.ran()
		affected := edits[i]()
		p.run("state", 0, "run", "p.hcl", "-o", "out", "-var", "title="+title)
		got, ran, fresh := p.tree("out"), p.ran(), fmt.Sprint("fresh", step)
		p.run(fresh, 0, "run", "p.hcl", "-o", fresh, "-var", "title="+title)
		if want := p.tree(fresh); !maps.Equal(got, want) {
			t.Fatalf("edit %d: got\n%q\nwant\n%q", i, got, want)
		}
		for _, task := range ran {
			input := "count/counts/"
			if key, ok := strings.CutPrefix(task, "count "); ok {
				input = "map/keys/" + key + "/"
			}
			changed := !strings.HasPrefix(task, "map ") && !maps.Equal(below(before, input), below(got, input))
			if !changed && !strings.HasPrefix(task, affected) {
				t.Errorf("edit %d: got a run of %q, want it reused", i, task)
			}
		}
	}
}

func below(tree map[string]string, prefix string) map[string]string {
	tree = maps.Clone(tree)
	maps.DeleteFunc(tree, func(name, _ string) bool { return !strings.HasPrefix(name, prefix) })
	return tree
}

// gated runs its partitions in turn. The second fails or waits while the directory $RAN.fail or $RAN.wait exists. A file would
// count as code.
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
