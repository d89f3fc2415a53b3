package regions

import (
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/drivers/containerd/containerdtest"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
)

// historyJob reads two files in each region. What a task writes depends on its file, an uploaded table, its region's secret, and either a
// library that only its region reads or an image.
const historyJob = `job "NAME" {
  reuse = true
  INPUTS
  input "table" {
    source    = "table"
    broadcast = true
  }
  split { glob = "/**/*.txt" }
  TASK
  task "t" {
    secret "history" { env = "KEY" }
  }
  output "out" { merge = "concat" }
  multiregion {
    region "us" {}
    region "eu" {}
    region "ap" {}
    unreachable = "wait"
  }
}`

const (
	scriptTask = `shell = "echo $(cat ${item.path} table/word) $KEY $(cat DIR/$(head -c 2 ${item.path}).lib) > out/all"`
	imageTask  = `image = "docker-archive:DIR/image.tar"
  shell = "echo $(cat ${item.path} table/word /version) $KEY > out/all"`
)

// history is a job over three regions, with all that its result depends on.
type history struct {
	*federation
	t               *testing.T
	name, task, dir string
	versions, runs  int
	during          func() // a fault while the next run is under way
}

// edit is a change between two runs. started is the number of tasks that it must start, or -1 if that depends on timing.
type edit struct {
	name    string
	started int
	apply   func(h *history)
}

var commonEdits = []edit{
	{"nothing", 0, func(*history) {}},
	{"overwrite a file in ap", 1, func(h *history) { h.putFile(h.ap, "a.txt") }},
	{"set the secret in eu", 2, func(h *history) { h.putSecret(h.eu) }},
}

var scriptEdits = []edit{
	{"set the secret at home", 2, func(h *history) { h.putSecret(h.us) }},
	{"edit the library of ap", 2, func(h *history) { h.put("ap.lib", h.next()) }},
	{"edit the table", 6, func(h *history) { h.put("table/word", h.next()) }},
	{"cut eu off, and change its file and secret", 2, func(h *history) {
		h.eu.cut(inbound, outbound)
		h.putFile(h.eu, "b.txt")
		h.putSecret(h.eu)
		h.during = h.recover
	}},
	{"lose a client of eu", -1, func(h *history) { h.eu.Clients[0].Kill() }},
	{"lose the home's leader", -1, func(h *history) {
		h.putFile(h.eu, "a.txt")
		h.during = func() {
			h.us.Leader().Kill()
			h.us.Recover()
		}
	}},
	{"lose the leader of ap", -1, func(h *history) {
		h.putSecret(h.ap)
		h.during = func() {
			h.ap.Leader().Kill()
			h.ap.Recover()
		}
	}},
}

var imageEdits = []edit{{"overwrite the image", 6, (*history).putImage}}

// reuseHistories: after any history of changes and faults, a run with reuse has the result of a run from nothing. A change in one region
// starts only the tasks of that region.
func reuseHistories(f *federation, t *testing.T) {
	harness.NeedContainerd(t)
	for n, c := range []struct {
		name, task string
		edits      []edit
	}{
		{"script", scriptTask, append(scriptEdits, commonEdits...)},
		{"image", imageTask, append(imageEdits, commonEdits...)},
	} {
		h := newHistory(f, t, c.name, c.task)
		seeded.Rand(1, uint64(n)).Shuffle(len(c.edits), func(i, j int) { c.edits[i], c.edits[j] = c.edits[j], c.edits[i] })
		h.run(h.name)
		var done []string
		for _, e := range c.edits {
			e.apply(h)
			done = append(done, e.name)
			got, started := h.run(h.name)
			if want, _ := h.run(h.name+"-rerun", "-rerun"); got != want || strings.Count(got, "\n") != 6 {
				t.Fatalf("%s, after %q:\ngot\n%s\nwant\n%s", c.name, done, got, want)
			}
			if e.started >= 0 && started != e.started {
				t.Errorf("%s, after %q: got %d tasks, want %d", c.name, done, started, e.started)
			}
			h.recover()
		}
	}
}

func newHistory(f *federation, t *testing.T, name, task string) *history {
	h := &history{federation: f, t: t, name: name, task: task, dir: filepath.Join(f.dir, name)}
	h.put("table/word", h.next())
	for _, r := range f.regions() {
		h.putFile(r, "a.txt")
		h.putFile(r, "b.txt")
		h.put(r.name+".lib", h.next())
		h.putSecret(r)
	}
	if task == imageTask {
		h.putImage()
	}
	return h
}

// next returns a new content of the same size as all others.
func (h *history) next() string {
	h.versions++
	return fmt.Sprintf("v%03d\n", h.versions)
}

func (h *history) put(name, content string) { writeFile(h.t, filepath.Join(h.dir, name), content) }

func (h *history) putFile(r *region, name string) {
	writeFile(h.t, filepath.Join(r.Shared, h.name, name), r.name+h.next())
}

func (h *history) putSecret(r *region) {
	value := api.SecretPut{Value: []byte(h.next()), Jobs: []string{"*"}}
	if _, err := r.Leader().API.PutSecret(h.t.Context(), "default", "history", value); err != nil {
		h.t.Fatal(err)
	}
}

func (h *history) putImage() {
	image := containerdtest.Busybox(h.t)
	image.Ref, image.Files["version"] = "sheaf.test/regions:1", []byte(h.next())
	h.put("image.tar", harness.ReadFile(h.t, containerdtest.DockerArchive(h.t, image)))
}

// run runs the job, and returns its result and the number of partitions that were not reused.
func (h *history) run(job string, flags ...string) (result string, started int) {
	h.t.Helper()
	inputs := ""
	for _, r := range h.regions() {
		inputs += fmt.Sprintf("input %[1]q {\nsource = %[2]q\nregion = %[1]q\n}\n", r.name, filepath.Join(r.Shared, h.name))
	}
	task := strings.ReplaceAll(h.task, "DIR", h.dir)
	h.put("job.hcl", strings.NewReplacer("NAME", job, "INPUTS", inputs, "TASK", task).Replace(historyJob))
	h.runs++
	id := fmt.Sprint(h.name, "-", h.runs)
	h.us.Leader().MustRun(append([]string{"job", "run", "-detach", "-upload", "-id", id, filepath.Join(h.dir, "job.hcl")}, flags...)...)
	if fault := h.during; fault != nil {
		h.during = nil
		fault()
	}
	p := h.us.WaitSuccess(id).Partitions
	out := filepath.Join(h.dir, id)
	h.us.Leader().MustRun("job", "results", id, "-o", out)
	return harness.ReadFile(h.t, out, "outputs", "out", "all"), p.Total - p.Reused
}

// writeFile writes a file and the directories above it.
func writeFile(t testing.TB, path, content string) {
	t.Helper()
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	harness.WriteFile(t, path, content)
}

// countAbroad: a job with count and reuse never started if its constraint excluded the home.
func countAbroad(f *federation, t *testing.T) {
	const regions = "multiregion {\nregion \"us\" {}\nregion \"eu\" {}\n}"
	for _, id := range []string{"abroad-1", "abroad-2"} {
		f.us.Submit(id, `job "abroad" {
  count = 2
  reuse = true
  shell = "true"
  constraint {
    attribute = "${node.region}"
    value     = "eu"
  }
  `+regions+"\n}")
		if p := f.us.WaitSuccess(id).Partitions; id == "abroad-2" && p.Reused != 2 {
			t.Errorf("got %+v, want all reused", p)
		}
	}
}

// hugeFileElsewhere: a region read all of its input before the run could begin.
func hugeFileElsewhere(f *federation, t *testing.T) {
	path := filepath.Join(f.eu.Shared, "huge", "file")
	writeFile(t, path, "")
	if err := os.Truncate(path, 1<<40); err != nil {
		t.Fatal(err)
	}
	defer os.Remove(path)
	f.us.Submit("huge", fmt.Sprintf(`job "huge" {
  reuse = true
  input "in" {
    source = %q
    region = "eu"
  }
  split { glob = "/**/file" }
  shell = "true"
  multiregion {
    region "eu" {}
  }
}`, filepath.Dir(path)))
	if s := f.us.WaitRun("huge", "it ends, because no node has the space", harness.Finished); s.Bytes != 1<<40 {
		t.Errorf("got %+v, want a run that has listed the file", s)
	}
}

// reduceAgain: each night's reduce fetched all outputs of the other regions, although few had changed.
func reduceAgain(f *federation, t *testing.T) {
	const size = 4 << 20
	for count := 2; count <= 3; count++ {
		id, before := fmt.Sprint("reduced-", count), f.eu.network.Traffic()[device].Out
		for _, name := range []string{"old", "older", "new"}[:count] {
			if path := filepath.Join(f.eu.Shared, "reduced", name); name == "new" {
				writeFile(t, path, "head\nnew\n")
			} else if count == 2 {
				writeFile(t, path, "head\n"+hex.EncodeToString([]byte(randomBytes(size/2))))
			}
		}
		f.us.Submit(id, fmt.Sprintf(`job "reduced" {
  reuse = true
  input "in" {
    source = %q
    region = "eu"
  }
  split { glob = "*" }
  shell = "cat ${item.path} > out/rows"
  output "out" {
    merge  = "concat"
    header = 1
  }
  reduce "count" {
    shell = "wc -c < out/rows > total/bytes"
    output "total" {}
  }
  multiregion {
    region "us" {}
    region "eu" {}
  }
}`, filepath.Join(f.eu.Shared, "reduced")))
		f.us.WaitSuccess(id)
		if sent := f.eu.network.Traffic()[device].Out - before; count == 3 && sent > size/2 {
			t.Errorf("got %d bytes from eu, want none of the unchanged outputs", sent)
		}
		want := fmt.Sprintln(len("head\n") + 2*size + 1 + (count-2)*len("new\n"))
		out := t.TempDir()
		f.us.Leader().MustRun("job", "results", "-output", "total", "-o", out, id)
		if got := harness.ReadFile(t, out, "outputs/total/bytes"); got != want {
			t.Errorf("run %s: got %q, want %q", id, got, want)
		}
	}
}
