package tasks

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
)

// workspaceJob has three batches, which run in turn in one slot. The first attempt at the second one fails after doing its worst.
const workspaceJob = `
job "workspace" {
  input "project" {
    source    = "project"
    mount     = "/project"
    broadcast = true
  }
  input "with" {
    source    = "with"
    mount     = "/with"
    broadcast = true
  }
  input "items" {
    source = "items"
    mount  = "/items"
  }
  split {
    rows = [
      { batch = "1", file = "data/a", piece = "../p1" },
      { batch = "1", file = "./data/b", piece = "" },
      { batch = "2", file = "data/d/", piece = "../p2" },
      { batch = "3", file = "", piece = "" },
    ]
    group_by = "batch"
  }
  parallelism {
    constant = 1
  }
  retry {
    delay = "1ms"
  }
  task "t" {
    driver = "exec"
    config {
      command = "./run.sh"
      args    = ["${partition.row.batch}"]
    }
    workspace {
      project = "project"
      shared  = "with"
      items   = "items"
      dir     = "src"
      files   = ["${row.file}"]
      dirs    = ["out/${row.batch}"]
      stdin   = "${partition.row.piece}"
    }
  }
  output "files" {
    path = "."
  }
}`

// TestWorkspace: each partition finds the project, the shared files and only its own items, and its changes are its output.
func TestWorkspace(t *testing.T) {
	t.Parallel()
	dir := harness.TempDir(t)
	for name, content := range map[string]string{
		"job.hcl": workspaceJob, "project/lib/x": "x", "with/src/model": "m", "items/p1": "one", "items/p2": "two",
		"items/src/data/a": "a", "items/src/data/b": "b", "items/src/data/c": "c", "items/src/data/d/e": "e",
		"project/src/run.sh": `#!/bin/sh -e
echo $1 $(cat - ../lib/x model) $(find . -mindepth 1 | sort)
case $1$SHEAF_ATTEMPT in
11) echo more >>data/a; mkdir __pycache__; : >__pycache__/m.pyc; echo y >../lib/x; rm run.sh ;;
21) rm -r ../lib; chmod u+w model; echo spoiled >model; exit 0 ;;
esac
echo $1 >out/$1/result
`} {
		write(t, filepath.Join(dir, name), content)
	}
	if err := os.Chmod(dir+"/project/src/run.sh", 0o755); err != nil {
		t.Fatal(err)
	}
	want := map[string]string{
		"stdout": "1 onexm ./data ./data/a ./data/b ./model ./out ./out/1 ./run.sh\n" +
			"2 twoxm ./data ./data/d ./data/d/e ./model ./out ./out/2 ./run.sh\n3 xm ./model ./out ./out/3 ./run.sh\n",
		"files/.sheaf-changes.json": `{"deleted":1,"first_deleted":"c3JjL3J1bi5zaA=="}`,
		"files/lib/x":               "y\n", "files/src/data/a": "amore\n",
	}
	for i := 1; i <= 3; i++ {
		want[fmt.Sprintf("files/src/out/%d/result", i)] = fmt.Sprintln(i)
	}
	check := func(out string) {
		t.Helper()
		got := map[string]string{"stdout": read(t, out, "stdout")}
		if err := filepath.WalkDir(filepath.Join(out, "outputs"), func(p string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() {
				got[strings.TrimPrefix(p, out+"/outputs/")] = read(t, p)
			}
			return err
		}); err != nil || !maps.Equal(got, want) {
			t.Errorf("%s: got %q, %v, want %q", filepath.Base(out), got, err, want)
		}
		if got := []string{read(t, dir, "with/src/model"), read(t, dir, "items/src/data/a")}; !slices.Equal(got, []string{"m", "a"}) {
			t.Errorf("%s: got originals %q, want them unchanged", filepath.Base(out), got)
		}
	}
	a := harness.StartDev(t)
	for _, out := range []string{dir + "/first", dir + "/cached"} { // the first run must not have changed the cache
		a.MustRun("job", "run", "-upload", "-o", out, dir+"/job.hcl")
		check(out)
	}
	if _, stderr, err := jobtest.RunUnprivileged(t, dir, "job", "run", "-local", "-o", "user", "job.hcl"); err != nil {
		t.Fatalf("without root: %v\n%s", err, stderr)
	}
	check(dir + "/user")
}

// TestWorkspaceOfWorker: one process serves all partitions, and finds its directory restored for each.
func TestWorkspaceOfWorker(t *testing.T) {
	t.Parallel()
	dir := harness.TempDir(t)
	write(t, dir+"/project/state", "0\n")
	write(t, dir+"/items/a", "a")
	write(t, dir+"/items/b", "b")
	write(t, dir+"/project/worker.sh", `exec 3<"$SHEAF_WORKER_IN" 4>"$SHEAF_WORKER_OUT"
echo '{"ready":1}' >&4
while read -r line <&3; do
  n=$((n+1)); echo $n $(ls) $(cat state); echo 1 >state; : >done-$n
  echo "$line" | sed 's/.*"id":\("[^"]*"\).*/{"id":\1,"exit_code":0}/' >&4
done`)
	write(t, dir+"/job.hcl", `
job "worker" {
  input "project" {
    source    = "project"
    mount     = "/project"
    broadcast = true
  }
  input "items" {
    source = "items"
    mount  = "/items"
  }
  split {
    sweep = { file = ["a", "b"] }
  }
  parallelism {
    constant = 1
  }
  task "t" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["worker.sh"]
    }
    worker {
    }
    workspace {
      project = "project"
      items   = "items"
      files   = ["${row.file}"]
    }
  }
  output "files" {
    path  = "."
    merge = "none"
  }
}`)
	if _, stderr, err := jobtest.RunUnprivileged(t, dir, "job", "run", "-local", "-o", "out", "job.hcl"); err != nil {
		t.Fatalf("%v\n%s", err, stderr)
	}
	got := read(t, dir, "out/stdout") + read(t, dir, "out/outputs/files/1/state") + read(t, dir, "out/outputs/files/1/done-2")
	if want := "1 a state worker.sh 0\n2 b state worker.sh 0\n1\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
