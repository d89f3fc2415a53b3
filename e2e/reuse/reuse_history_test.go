package reuse

import (
	"archive/tar"
	"bytes"
	"encoding/pem"
	"flag"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/e2e/rig/s3test"
	"github.com/sheaf-run/agent/internal/testkit/seeded"
)

var historySeed = flag.Uint64("history-seed", 1, "seed of TestReuseEqualsRerun")

// TestReuseEqualsRerun: after any history of changes, a run with reuse has the result of the same run with -rerun. Each kind of
// split goes through all edits that apply to it, in a random order. Every edit keeps all sizes, times and ETags.
func TestReuseEqualsRerun(t *testing.T) {
	t.Parallel()
	harness.EachUser(t, testReuseEqualsRerun)
}

func testReuseEqualsRerun(t *testing.T, u harness.User) {
	web := &etagSite{files: map[string]string{}}
	s := httptest.NewTLSServer(web)
	t.Cleanup(s.Close)
	root := harness.TempDir(t)
	write(t, filepath.Join(root, "ca.pem"), string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})))
	const sources = "file_root %q {}\nhttps \"127.0.0.1\" {\nprivate = true\nca_file = %q\n}"
	s3 := s3test.Start(t, historyBucket)
	a := u.Adopt(harness.NewAgent(t, harness.Config{Body: harness.ServerBlock() + harness.ClientBlock(
		`drivers = ["exec", "wasm", "containerd"]`,
		s3test.ClientBlock(t, s3.URL.String()), fmt.Sprintf(sources, root, filepath.Join(root, "ca.pem")))}))
	a.Start()
	for n, c := range []struct {
		name, split string
		edits       [][]edit
	}{
		{"files", `split { glob = "/**/*.txt" }`, [][]edit{fileEdits, taskEdits}},
		{"groups", "split {\nglob = \"/**/*.txt\"\ngroup_by = \"/(.)[^/]*$\"\n}", [][]edit{fileEdits}},
		{"records", "split {\nglob = \"/**/[a-z].txt\"\nrecords = \"lines\"\nmax_bytes = \"1MiB\"\n}", [][]edit{fileEdits[:3]}},
		{"whole", "count = 2", [][]edit{fileEdits, linkEdits}},
		{"rows", `split { sweep = { x = ["1", "CELL"] } }`, [][]edit{fileEdits[:2], rowEdits}},
		{"broadcast", broadcastSplit + `split { glob = "/*.sh" }`, [][]edit{fileEdits[:6], linkEdits}},
		{"broadcast-rows", `split { sweep = { x = ["1", "CELL"] } }`, [][]edit{fileEdits[:2], rowEdits}},
		{"broadcast-web", "count = 2", [][]edit{webEdits[:2]}},
		{"web", `split { glob = "/*.txt" }`, [][]edit{webEdits}},
		{"bucket", `split { glob = "/*.txt" }`, [][]edit{bucketEdits}},
		{"module", "", [][]edit{moduleEdits}},
		{"image", "", [][]edit{imageEdits}},
	} {
		if c.name == "image" && !u.IsRoot { // containerd needs root
			continue
		}
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			own := *a
			own.T = t
			h := newHistory(&own, c.name, filepath.Join(root, c.name), c.split)
			u.Own(t, h.dir)
			h.web, h.url, h.s3 = web, s.URL, s3.Client(t)
			if strings.HasPrefix(c.name, "broadcast") {
				h.put("items/a.sh", "a")
				h.put("items/b.sh", "b")
				h.split = strings.ReplaceAll(h.split, "DIR", h.dir)
				h.template = strings.Replace(historyJob, `"/in"`, "\"/in\"\nbroadcast = true", 1)
			}
			c.edits[0][0].apply(h) // the first edit of a kind also sets it up
			var edits []edit
			for _, group := range c.edits {
				edits = append(edits, group...)
			}
			seeded.Rand(*historySeed, uint64(n)).Shuffle(len(edits), func(i, j int) { edits[i], edits[j] = edits[j], edits[i] })
			h.run(h.name)
			var done []string
			for _, e := range edits {
				e.apply(h)
				done = append(done, e.name)
				got, want := h.run(h.name), h.run(h.name+"-rerun", "-rerun")
				if got != want || !strings.Contains(got, h.served) {
					t.Fatalf("seed %d, after %q:\ngot\n%s\nwant\n%s\nwith %q", *historySeed, done, got, want, h.served)
				}
			}
			// Staging has changed the files' change times, and the task appends to a file that it names.
			h.a.MustRun(h.arguments(h.name)...)
			if p := own.Status(h.lastRun()).Partitions; p.Reused != p.Total {
				t.Errorf("without a change: got %+v, want all reused\n%s", p, h.a.MustRun("job", "explain", h.lastRun()+"/0"))
			}
		})
	}
}

// broadcastSplit adds the input to divide when the edited one is broadcast.
const broadcastSplit = "input \"items\" {\nsource = \"DIR/items\"\nmount = \"/items\"\n}\n"

// edit is a change between two runs.
type edit struct {
	name  string
	apply func(h *history)
}

var fileEdits = []edit{
	{"overwrite", func(h *history) { h.put("current/a.txt", h.next()) }},
	{"replace", func(h *history) {
		h.must(os.Remove(h.path("current/d/b.txt")))
		h.put("current/d/b.txt", h.next())
	}},
	{"switch the source's link", func(h *history) { h.release(h.next()) }},
	{"swap two names", func(h *history) {
		for _, move := range [][2]string{{"a.txt", "x"}, {"d/b.txt", "a.txt"}, {"x", "d/b.txt"}} {
			h.must(os.Rename(h.path("current/"+move[0]), h.path("current/"+move[1])))
		}
	}},
	{"change a mode", func(h *history) { h.must(os.Chmod(h.path("current/a.txt"), 0o755)) }},
	{"point a link to another file", func(h *history) {
		name := h.next()
		h.put("current/"+name, name)
		h.link("current/link.txt", name)
	}},
	{"add a first file", func(h *history) { h.put("current/0"+h.next()+".txt", h.next()) }},
	{"overwrite the end of a large file", func(h *history) { h.put("current/large.txt", padding+h.next()) }},
	{"overwrite the middle of a large file", func(h *history) {
		content := []byte(read(h.a.T, h.path("current/large.txt")))
		copy(content[len(content)/3:], h.next())
		h.put("current/large.txt", string(content))
	}},
	{"replace a large file", func(h *history) {
		content := []byte(read(h.a.T, h.path("current/large.txt")))
		copy(content[len(content)/4:], h.next())
		h.must(os.Remove(h.path("current/large.txt")))
		h.put("current/large.txt", string(content))
	}},
}

var linkEdits = []edit{
	{"point a link to another directory", func(h *history) { h.link("current/latest", "e") }},
}

var rowEdits = []edit{
	{"change a row", func(h *history) { h.values["CELL"] = h.next() }},
}

var taskEdits = []edit{
	{"rebuild the command", func(h *history) { h.command() }},
	{"edit the script in args", func(h *history) { h.script() }},
	{"edit the script that it sources", func(h *history) { h.put("lib.sh", "echo "+h.next()) }},
	{"rebuild a program in PATH", func(h *history) { h.program("bin/helper", "echo "+h.next()) }},
	{"change a variable", func(h *history) { h.values["VARIABLE"] = h.next() }},
	{"change a parameter", func(h *history) { h.values["PARAMETER"] = h.next() }},
	{"change a sent file", func(h *history) { h.values["SENT"] = h.next() }},
	{"change the reduce", func(h *history) { h.values["SUMMARY"] = h.next() }},
	{"set the secret", func(h *history) { h.secret() }},
	{"read the index", func(h *history) {
		h.values["EXTRA"] += " $SHEAF_PARTITION_INDEX $SHEAF_PARTITION_COUNT"
		h.run(h.name)
		h.put("current/0.txt", h.next())
	}},
	{"fail halfway, then overwrite", func(h *history) {
		h.put("current/a.txt", "fail")
		h.put("current/d/b.txt", h.next())
		if r := h.a.Run(h.arguments(h.name)...); r.Code != 3 {
			h.a.T.Fatalf("got exit code %d, want 3\n%s", r.Code, r.Stderr)
		}
		h.put("current/a.txt", h.next())
		h.put("current/d/b.txt", h.next())
	}},
}

var webEdits = []edit{
	{"use another URL", func(h *history) { h.source = h.url + h.serve() }},
	{"use yet another URL", func(h *history) { h.source = h.url + h.serve() }},
	{"list another URL", func(h *history) {
		h.source = h.url + "/list#list"
		h.web.put("/list", h.serve())
		h.run(h.name)
		h.web.put("/list", h.serve())
	}},
	{"use another archive", func(h *history) {
		for range 2 {
			h.run(h.name)
			h.served = h.next()
			var archive bytes.Buffer
			w := tar.NewWriter(&archive)
			h.must(w.WriteHeader(&tar.Header{Name: "t.txt", Mode: 0o644, Size: int64(len(h.served))}))
			_, err := w.Write([]byte(h.served))
			h.must(err)
			h.must(w.Close())
			h.web.put("/"+h.served+"/t.tar", archive.String())
			h.source = h.url + "/" + h.served + "/t.tar#unpack"
		}
	}},
}

// padding makes a file too large to be hashed whole, and a program too large to travel with its job.
var padding = strings.Repeat("#", 2<<20)

// history is a job with all that its result depends on.
type history struct {
	a                        *harness.Agent
	name, dir, split, source string
	values                   map[string]string // of the placeholders in the job
	versions, runs           int

	template    string // of the job
	s3          *minio.Client
	web         *etagSite
	url, served string // the site's, and the version that the job must read there, or in a bucket, module or image
}

func newHistory(a *harness.Agent, name, dir, split string) *history {
	h := &history{a: a, name: name, dir: dir, split: split, template: historyJob, source: filepath.Join(dir, "current")}
	h.values = map[string]string{"CELL": "2", "VARIABLE": "", "PARAMETER": "p", "SENT": "", "SUMMARY": "", "EXTRA": ""}
	h.release(h.next())
	h.command()
	h.script()
	h.put("lib.sh", "echo "+h.next())
	h.program("bin/helper", "echo "+h.next())
	h.secret()
	return h
}

func (h *history) must(err error) {
	h.a.T.Helper()
	if err != nil {
		h.a.T.Fatal(err)
	}
}

// next returns a new content of the same size as all others.
func (h *history) next() string {
	h.versions++
	return fmt.Sprintf("v%03d", h.versions)
}

func (h *history) path(name string) string { return filepath.Join(h.dir, name) }

// put writes a file in place, with the time that all files have.
func (h *history) put(name, content string) {
	write(h.a.T, h.path(name), content)
	h.must(os.Chtimes(h.path(name), time.Unix(1, 0), time.Unix(1, 0)))
}

func (h *history) link(name, target string) {
	h.must(os.Symlink(target, h.path(name+".new")))
	h.must(os.Rename(h.path(name+".new"), h.path(name)))
}

// release writes a new version of the data, and points the source to it.
func (h *history) release(dir string) {
	for _, name := range []string{"a.txt", "d/b.txt", "d/name", "e/name", "target"} {
		h.put(dir+"/"+name, h.next())
	}
	h.put(dir+"/large.txt", padding+h.next())
	h.link(dir+"/link.txt", "target")
	h.link(dir+"/latest", "d")
	h.link("current", dir)
}

func (h *history) program(name, script string) {
	h.put(name, "#!/bin/sh\n"+script+"\nexit\n")
	h.must(os.Chmod(h.path(name), 0o755))
}

func (h *history) command() { h.program("tool", "echo "+h.next()+"\nexec sh \"$@\"\n"+padding) }

// script writes the task's script, which prints all that it can see.
func (h *history) script() {
	h.put("script", fmt.Sprintf(`#!/bin/sh
echo %s $VALUE $SHEAF_PARAM_DAY $SECRET $SHEAF_ROW_X $(cat sent)
. %s
helper
eval "$1"
cd $SHEAF_INPUT_IN
cat latest/name 2>/dev/null
for f in $(find -L . -name '*.txt' | sort); do
  [ "$(head -c 4 $f)" != fail ] || exit 1
  echo $f $(stat -Lc %%a $f) $(head -c 4 $f) $(cksum <$f)
done
`, h.next(), h.path("lib.sh")))
}

func (h *history) secret() {
	_, err := h.a.API.PutSecret(h.a.T.Context(), "default", h.name, api.SecretPut{Value: []byte(h.next()), Jobs: []string{"*"}})
	h.must(err)
}

// serve puts a new file on the site, and returns its path.
func (h *history) serve() string {
	h.served = h.next()
	h.web.put("/"+h.served+"/t.txt", h.served)
	return "/" + h.served + "/t.txt"
}

const historyJob = `job "NAME" {
  reuse = true
  parameter "day" {}
  input "in" {
    source = "SOURCE"
    mount  = "/in"
  }
  SPLIT
  task "t" {
    driver = "exec"
    config {
      command = "DIR/tool"
      args    = ["DIR/script", "echo EXTRA; echo ran >>DIR/log"]
    }
    env = { VALUE = "VARIABLE", PATH = "DIR/bin:/usr/bin:/bin" }
    secret "OWNER" { env = "SECRET" }
    file "sent" { content = "-SENT" }
  }
  output "out" { path = "/out" }
  retry { attempts = 1 }
  REDUCE
}`

const historyReduce = `reduce "r" {
    task "r" {
      driver = "exec"
      config {
        command = "sh"
        args    = ["-c", "echo SUMMARY >$SHEAF_OUTPUT_SUM/sum"]
      }
    }
    output "sum" { path = "/sum" }
  }`

func (h *history) lastRun() string { return fmt.Sprint(h.name, "-", h.runs) }

// arguments returns the command line of the next run, as a run of the job with this name.
func (h *history) arguments(job string) []string {
	reduce := ""
	if h.values["SUMMARY"] != "" {
		reduce = historyReduce
	}
	pairs := []string{"NAME", job, "OWNER", h.name, "SOURCE", h.source, "DIR", h.dir}
	for placeholder, value := range h.values {
		pairs = append(pairs, placeholder, value)
	}
	content := strings.NewReplacer(pairs...).Replace(strings.NewReplacer("SPLIT", h.split, "REDUCE", reduce).Replace(h.template))
	h.runs++
	return []string{"job", "run", "-id", h.lastRun(), "-param", "day=" + h.values["PARAMETER"], jobspec(h.a.T, content)}
}

// run runs the job and returns its result. The runs with -rerun have another name, so that the others cannot reuse them.
func (h *history) run(job string, flags ...string) string {
	dir := filepath.Join(h.a.T.TempDir(), "result")
	h.a.MustRun(append(append(h.arguments(job), "-o", dir), flags...)...)
	if h.values["SUMMARY"] != "" {
		return read(h.a.T, dir, "stdout") + read(h.a.T, dir, "outputs", "sum", "sum")
	}
	return read(h.a.T, dir, "stdout")
}

// etagSite is a web server that makes an ETag of a file's size and time, as nginx does. All its files have one time.
type etagSite struct {
	mu    sync.Mutex
	files map[string]string
}

func (s *etagSite) put(path, content string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.files[path] = content
}

func (s *etagSite) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	content := s.files[r.URL.Path]
	s.mu.Unlock()
	w.Header().Set("ETag", fmt.Sprintf(`"1-%x"`, len(content)))
	http.ServeContent(w, r, "", time.Unix(1, 0), strings.NewReader(content))
}
