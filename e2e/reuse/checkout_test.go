package reuse

import (
	"errors"
	"flag"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/internal/testkit/needs"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
)

var checkoutSeed = flag.Uint64("checkout-seed", 1, "seed of TestCheckoutRepeatsPartition")

var oddNames = []string{"$HOME `id`${x}", "-rf", "a b", "caf\xe9", "it's \"quoted\"", "new\nline", "{}", "a=b", "*", `back\slash`}

// reportScript prints and stores all that a task sees.
const reportScript = `printf '[%s]' "$@" "${SHEAF_ITEM-}" "${SHEAF_ROW_X-}" "$ODD" "${INHERITED-}"
echo "$SHEAF_PARTITION_INDEX/$SHEAF_PARTITION_COUNT $SHEAF_EXECUTION_ID $SHEAF_NODE_NAME"; cat; cat "${SHEAF_SHARD_FILE-/dev/null}"
cd /; find in ref -type f -exec cksum {} + | sort | tee "/out/$SHEAF_PARTITION_INDEX"
`

func partitionStdout(t *testing.T, a *harness.Agent, run string, partition int) string {
	t.Helper()
	log, err := a.API.Log(t.Context(), run, partition, api.LogOptions{})
	if err != nil {
		t.Fatal(err)
	}
	data, err := io.ReadAll(log)
	if err = errors.Join(err, log.Close()); err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func checkoutFiles(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := filepath.WalkDir(dir, func(name string, d fs.DirEntry, err error) error {
		if err == nil && !d.IsDir() {
			files[name[len(dir):]] = read(t, name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// TestCheckoutRepeatsPartition: for each kind of split over odd names, run.sh gives the stdout and the outputs of its partition.
func TestCheckoutRepeatsPartition(t *testing.T) {
	t.Parallel()
	needs.Root(t) // for the mounts of its tasks
	r := seeded.Rand(*checkoutSeed, 0)
	a, root := harness.StartDev(t), t.TempDir()
	odd := func() string { return oddNames[r.IntN(len(oddNames))] }
	for i := range 6 {
		write(t, filepath.Join(root, "in", fmt.Sprint(i%2), odd()+fmt.Sprint(i)), strings.Repeat(fmt.Sprintln(r.Int()), 100))
		write(t, filepath.Join(root, "ref", odd(), odd()), fmt.Sprint(r.Int()))
	}
	a.MustRun("job", "run", "-id", "made", "-output", "o:/o", "--", "sh", "-c", "echo result >/o/file")
	for i, c := range []struct{ split, args string }{
		{"count = 2", `"x"`},
		{"split {\nglob = \"/*/*\"\neach = true\n}", `"${item.path}", "${item.dir}", "${item.name}"`},
		{"split {\nglob = \"/*/*\"\neach = true\nbatch_size = 4\n}", `"${item.paths}"`},
		{"split {\nglob = \"/*/\"\n}", `""`},
		{"split {\nglob = \"/*/*\"\ngroup_by = \"/(.)/\"\n}", `"-"`},
		{"split {\nglob = \"/*/*\"\nrecords = \"lines\"\nmax_bytes = \"1KiB\"\n}", `"${item.path}"`},
		{"split {\nglob = \"/*/*\"\nrecords = \"lines\"\nmax_bytes = \"1KiB\"\nstdin = true\n}", `"stdin"`},
		{`split { sweep = { x = ["it's", "$(id)", "a\nb"] } }`, `"${row.x}"`},
		{"split {\nsweep = { x = [\"1\", \"2\", \"3\"] }\nbatch_size = 2\n}", `"${row.x}"`},
	} {
		ref := []string{filepath.Join(root, "ref"), "job://made/o"}[r.IntN(2)]
		script := strings.ReplaceAll(reportScript, "${", "$${")
		if strings.Contains(c.split, "stdin") { // the piece is not among the task's files
			script = strings.Replace(script, "find in", "find", 1)
		}
		id := fmt.Sprint("case", i)
		write(t, filepath.Join(root, "job.hcl"), fmt.Sprintf(`job "j" {
  reuse = %t
  input "ref" {
    source    = %q
    mount     = "/ref"
    broadcast = true
  }
  input "in" {
    source = "./in"
    mount  = "/in"
  }
  %s
  task "t" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["script", %s]
    }
    env = { ODD = "'\"$x\n\\" }
    file "script" { content = %q }
  }
  output "out" { path = "/out" }
}`, r.IntN(2) == 0, ref, c.split, c.args, script))
		a.MustRun("job", "run", "-id", id, filepath.Join(root, "job.hcl"))
		index := r.IntN(a.Status(id).Partitions.Total)
		p := fmt.Sprint(index)
		dir, result := filepath.Join(t.TempDir(), odd()), t.TempDir()
		if got := a.Run("partition", "checkout", id+"/"+p, dir); got.Code != 0 || strings.Contains(got.Stderr, "changed") {
			t.Fatalf("%s: got %+v, want a checkout without warnings", c.split, got)
		}
		a.MustRun("job", "results", id, "-o", result)
		if got, want := jobtest.RunCheckout(t, dir, "INHERITED=1"), partitionStdout(t, a, id, index); got != want {
			t.Errorf("seed %d, %s: got\n%s\nwant\n%s", *checkoutSeed, c.split, got, want)
		}
		want := map[string]string{"/" + p: read(t, result, "outputs", "out", p)}
		if got := checkoutFiles(t, filepath.Join(dir, "root", "out")); !maps.Equal(got, want) || !strings.Contains(got["/"+p], "ref/") {
			t.Errorf("seed %d, %s: got outputs %q, want %q with the broadcast input", *checkoutSeed, c.split, got, want)
		}
	}
}

// TestCheckoutGuards: a checkout reports changed inputs, has no secrets, and replaces nothing.
func TestCheckoutGuards(t *testing.T) {
	t.Parallel()
	needs.Root(t) // for the mounts of its tasks
	a, in, dir := harness.StartDev(t), t.TempDir(), t.TempDir()
	for _, name := range []string{"changed", "gone", "same"} {
		write(t, filepath.Join(in, name), name)
	}
	if _, err := a.API.PutSecret(t.Context(), "default", "key", api.SecretPut{Value: []byte("hunter2"), Jobs: []string{"*"}}); err != nil {
		t.Fatal(err)
	}
	a.MustRun("job", "run", "-id", "r", "-input", in+":/in", "-glob", "/*", "-batch-size", "3", jobspec(t, `job "j" {
  task "t" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "echo $KEY; cat /in/*"]
    }
    secret "key" { env = "KEY" }
  }
}`))
	write(t, filepath.Join(in, "changed"), "new")
	if err := os.Remove(filepath.Join(in, "gone")); err != nil {
		t.Fatal(err)
	}
	r := a.Run("partition", "checkout", "r/0", dir)
	if r.Code != 0 || !strings.Contains(r.Stderr, "/in/changed") || !strings.Contains(r.Stderr, "/in/gone") ||
		strings.Contains(r.Stderr, "same") {
		t.Fatalf("got %+v, want warnings about two files", r)
	}
	before := checkoutFiles(t, dir)
	if strings.Contains(fmt.Sprint(before), "hunter2") {
		t.Errorf("got the secret in %q", before)
	}
	if r := a.Run("partition", "checkout", "r/0", dir); r.Code != 2 || !maps.Equal(checkoutFiles(t, dir), before) {
		t.Errorf("into a directory with files: got %+v, want exit code 2 and no change", r)
	}
	if got, want := jobtest.RunCheckout(t, dir, "KEY=mine"), "mine\nnewsame"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestCheckoutCallsRuntime: the script of a container or a module passes the partition to its runtime.
func TestCheckoutCallsRuntime(t *testing.T) {
	t.Parallel()
	a, root := harness.StartDev(t), t.TempDir()
	write(t, filepath.Join(root, "in", "a b"), "")
	write(t, filepath.Join(root, "m.wasm"), (&history{}).nextModule())
	runtime := filepath.Join(root, "runtime")
	write(t, runtime, "#!/bin/sh\nprintf '[%s]' \"$@\"\n")
	if err := os.Chmod(runtime, 0o755); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		flag, value string
		want        []string
	}{
		{"-image", "docker-archive:" + jobtest.ImageArchive(t, containerdtest.Busybox(t)),
			[]string{"[-v][DIR/root/in:/in:ro]", "[-e][SHEAF_ITEM=/in/a b]", "[busybox][cat][/in/a b]"}},
		{"-wasm", filepath.Join(root, "m.wasm"),
			[]string{"[--dir][DIR/root/in::/in]", "[--env][SHEAF_ITEM=/in/a b]", "[DIR/program/m.wasm][cat][/in/a b]"}},
	} {
		dir := t.TempDir()
		a.MustRun("job", "run", c.flag, c.value, "-input", root+"/in:/in", "-each", "--", "cat", "{}")
		a.MustRun("partition", "checkout", "last/0", dir)
		got := strings.ReplaceAll(jobtest.RunCheckout(t, dir, "DOCKER="+runtime, "WASMTIME="+runtime, "IMAGE=busybox"), dir, "DIR")
		for _, want := range c.want {
			if !strings.Contains(got, want) {
				t.Errorf("%s: got %s, want %s in it", c.flag, got, want)
			}
		}
	}
}

// TestCheckoutOfLocalRun: after `agent run`, a checkout needs no agent, has a copy of its item, and writes {out} to its own directory.
func TestCheckoutOfLocalRun(t *testing.T) {
	t.Parallel()
	dir := harness.TempDir(t)
	for _, name := range oddNames[:6] {
		write(t, filepath.Join(dir, "in", name), name)
	}
	write(t, filepath.Join(dir, "ref"), "1")
	run := func(args ...string) string {
		stdout, stderr, err := jobtest.RunUnprivileged(t, dir, args...)
		if err != nil {
			t.Fatalf("%q: %v\n%s", args, err, stderr)
		}
		return stdout
	}
	command := []string{"run", "in/*", "-resume", "-with", "ref", "-o", "o", "--", `cat {} re? | tee {out}.txt`}
	run(command...)
	write(t, filepath.Join(dir, "ref"), "22")
	if got, want := run(command...), strings.Join(oddNames[:6], "22")+"22"; got != want {
		t.Errorf("after a change of -with: got %q, want %q", got, want)
	}
	for p, name := range oddNames[:6] {
		if p%3 != 0 {
			continue
		}
		debug := filepath.Join(dir, fmt.Sprint("debug ", p))
		run("partition", "checkout", fmt.Sprint("last/", p), debug)
		got := []string{jobtest.RunCheckout(t, debug), read(t, debug, "out", name+".txt"), read(t, debug, "work", "in", name) + "22"}
		if want := name + "22"; got[0] != want || got[1] != want || got[2] != want {
			t.Errorf("got stdout, output and item %q, want %q", got, want)
		}
		if script := read(t, debug, "run.sh"); strings.Contains(script, "hunter2") {
			t.Errorf("got an inherited variable in\n%s", script)
		}
	}
}
