package results

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/jobtest"
	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// carJob returns a job that writes files and publishes them as CAR files in a directory.
func carJob(t *testing.T, name, script, to, blocks string) string {
	return jobspec(t, jobtest.ShellJob(name, 3, script, fmt.Sprintf(`
  output "out" {
    path = "/out"
  }
  publish {
    to = "car://%s"
  }
  %s`, to, blocks)))
}

// TestPublishAsCar: a result published as a CAR file always has the same CID, that of its files. Other jobs can read it
// from the file, and by its CID from a gateway.
func TestPublishAsCar(t *testing.T) {
	t.Parallel()
	needs.Root(t) // for the mounts of its tasks
	to := filepath.Join(t.TempDir(), "cars")
	if err := os.Mkdir(to, 0o755); err != nil {
		t.Fatal(err)
	}
	car := filepath.Join(to, "one", "1", "result.car")
	a := jobtest.StartCombined(t, jobtest.ExecOnly, fmt.Sprintf(`  file_root %q {
    writable = true
  }
  ipfs {
    gateways = [%q]
  }`, to, jobtest.StartIPFSGateway(t, car)))
	script := `mkdir $SHEAF_OUTPUT_OUT/d; for i in 0 1 2 3 4; do echo $SHEAF_PARTITION_INDEX-$i > ` +
		`"$SHEAF_OUTPUT_OUT/d/part $SHEAF_PARTITION_INDEX$i.txt"; done; : > $SHEAF_OUTPUT_OUT/empty-$SHEAF_PARTITION_INDEX`
	spec, out := carJob(t, "make", script, to, ""), filepath.Join(t.TempDir(), "result")
	if r := a.Run("job", "plan", carJob(t, "make", script, "/elsewhere", "")); r.Code != 5 ||
		!strings.Contains(r.Stdout+r.Stderr, "may not write to car:///elsewhere") {
		t.Errorf("forbidden destination: got exit code %d, want 5 and the expected message\n%s%s", r.Code, r.Stdout, r.Stderr)
	}
	r := a.Run("job", "run", "-id", "one", "-o", out, spec)
	if r.Code != 0 || !strings.Contains(r.Stderr, "published: car://"+car) {
		t.Fatalf("got exit code %d, want 0 and the CAR file's URL:\n%s", r.Code, r.Stderr)
	}
	cid := strings.TrimSpace(a.MustRun("input", "pack", filepath.Join(out, "outputs"), "-o", filepath.Join(t.TempDir(), "x.car")))
	if got := a.Status("one"); got.PublishedCID != cid || got.Published != "car://"+car || !strings.Contains(r.Stderr, "cid: "+cid) {
		t.Errorf("want CID %s, got %+v\n%s", cid, got, r.Stderr)
	}
	a.MustRun("job", "run", "-id", "two", spec)
	if got := a.Status("two").PublishedCID; got != cid {
		t.Errorf("second run: got CID %s, want %s", got, cid)
	}
	a.MustRun("job", "delete", "one")
	checkCar(t, to, "one", cid)
	checkCar(t, to, "two", cid)
	readerJob := func(name, source string) string {
		return jobspec(t,
			strings.ReplaceAll(jobtest.ShellJob(name, 1,
				"cd /in; find . -type f | sort | while read -r f; do echo \"$f:\"; cat \"$f\"; done",
				fmt.Sprintf(`
  input "in" {
    source = %q
    mount  = "/in"
  }`, source)), "  count = 1\n", ""))
	}
	var want string
	for i, source := range []string{"car://" + car + "#/out", "car://" + car + "#" + cid + "/out", "ipfs://" + cid + "/out"} {
		dir := filepath.Join(t.TempDir(), "read")
		a.MustRun("job", "run", "-o", dir, readerJob(fmt.Sprint("read-", i), source))
		got := read(t, dir, "stdout")
		if want == "" {
			want = got
		}
		if got != want || strings.Count(got, "\n") != 3*(5*2+1) || !strings.Contains(got, "./d/part 24.txt:\n2-4\n") {
			t.Errorf("%s: got stdout %q, want all files", source, got)
		}
	}
}

// checkCar checks a run's published file, and that the directory contains nothing else of it.
func checkCar(t *testing.T, dir, run, cid string) {
	t.Helper()
	var m struct {
		Run, List, Car, Root string
		ListSHA256           string `json:"list_sha256"`
	}
	if err := json.Unmarshal([]byte(read(t, dir, run, "manifest.json")), &m); err != nil {
		t.Fatal(err)
	}
	if list := read(t, dir, run, m.List); m.Run != run || m.Root != cid || jobtest.SHA256Hex(list) != m.ListSHA256 ||
		strings.Count(list, `"cid":"ba`) != strings.Count(list, "\n") {
		t.Errorf("got manifest %+v, want root %s and the digest of this list:\n%s", m, cid, list)
	}
	attemptDir := filepath.Dir(m.List)
	if got, want := jobtest.ListFiles(t, filepath.Join(dir, run)),
		[]string{m.List, m.Car, attemptDir + "/result.json", "manifest.json"}; !slices.Equal(got, want) {
		t.Errorf("%s: got files %q, want %q", run, got, want)
	}
}

// TestCarPublisherIsKilled: a client is killed while it writes a CAR file. It leaves no file that looks like a result.
// Another client writes the whole file, and nothing of the first one's remains.
func TestCarPublisherIsKilled(t *testing.T) {
	t.Parallel()
	to := t.TempDir()
	worker := harness.StartAgent(t, harness.Config{Name: "worker",
		Body: harness.ServerBlock(shortLease) + harness.ClientBlock(jobtest.ExecOnly)})
	publisher := func(name string) *harness.Agent {
		return jobtest.StartClient(t, worker, name, `drivers = ["wasm"]`,
			fmt.Sprintf("file_root %q {\n shared = true\n writable = true\n}", to))
	}
	one, c := publisher("one"), worker.API
	harness.WaitFor(t, "both clients are ready", func() bool {
		nodes, _, err := c.Nodes(t.Context(), api.Read{})
		return err == nil && len(nodes) == 2
	})
	script := `mkdir $SHEAF_OUTPUT_OUT/$SHEAF_PARTITION_INDEX; head -c 20000000 /dev/zero > $SHEAF_OUTPUT_OUT/$SHEAF_PARTITION_INDEX/zeros`
	run := ""
	for attempt := 0; run == ""; attempt++ { // until the client was killed while writing
		if attempt == 10 {
			t.Fatal("the publisher always finished before it was killed")
		}
		run = fmt.Sprint("killed-", attempt)
		worker.MustRun("job", "run", "-detach", "-id", run, carJob(t, "killed", script, to, ""))
		part := filepath.Join(to, run, "1", ".result.car.part")
		harness.WaitFor(t, "a CAR file is being written", func() bool {
			for range 1000 { // checks as often as possible, because writing takes only a moment
				_, started := os.Stat(part)
				_, manifestErr := os.Stat(filepath.Join(to, run, "manifest.json"))
				if started == nil || manifestErr == nil {
					return true
				}
			}
			return false
		})
		one.Kill()
		if remaining := jobtest.ListFiles(t, filepath.Join(to, run)); !slices.Equal(remaining, []string{"1/.result.car.part"}) {
			t.Logf("too late: there is %q", remaining)
			run = ""
			one.Start()
		}
	}
	start := time.Now()
	publisher("two")
	worker.MustRun("job", "wait", run)
	t.Logf("published by another after %s", time.Since(start).Round(100*time.Millisecond))
	out := filepath.Join(t.TempDir(), "result")
	worker.MustRun("job", "results", "-o", out, run)
	cid := strings.TrimSpace(worker.MustRun("input", "pack", filepath.Join(out, "outputs"), "-o", filepath.Join(t.TempDir(), "x.car")))
	if got := worker.Status(run).PublishedCID; got != cid {
		t.Errorf("got CID %s, want %s", got, cid)
	}
	checkCar(t, to, run, cid)
}
