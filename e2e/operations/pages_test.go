package operations

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// pageSetup is the environment of a page's reader. testdata/pages creates the files and programs that the examples name.
type pageSetup struct {
	agent   string                  // the command that runs the agent when the reader starts
	example bool                    // the same, with the last configuration of docs/agent.md
	before  map[string]string       // commands to run before a section, by its heading
	after   map[string]string       // commands that must succeed after it
	waits   map[string]string       // commands to run before a line, by its beginning: a person types slowly enough without them
	swap    func(s *site) [2]string // text on the page, and its replacement, for values that change each time
	varying []string                // the sections whose output is only an illustration
	skipped string                  // the section that e2e/kubernetes follows
}

// pageSetups has the pages that need an environment. All others start on a machine with only the binary.
var pageSetups = func() map[string]pageSetup {
	all := map[string]pageSetup{}
	parts := []map[string]pageSetup{startPages, jobPages, standingPages, commandPages, remotePages, clusterPages, referencePages}
	for _, part := range parts {
		maps.Copy(all, part)
	}
	return all
}()

// builds are the programs that machines get: the Go package to build, by machine and path.
var builds = map[string]struct{ pkg, goos, goarch string }{
	"drivers/root/square.wasm":   {"./testdata/task", "wasip1", "wasm"},
	"example-wasm/opt/task.wasm": {examplesDir + "wasm", "wasip1", "wasm"},
	"drivers/root/example":       {"../../drivers/plugin/example", "linux", ""},
}

// copies are the files of this repository that machines get.
var copies = map[string]string{
	"readme/root/examples/thumbnails/photos/image1.jpg": examplesDir + "thumbnails/photos/image1.jpg",
	"readme/root/examples/thumbnails/photos/image2.jpg": examplesDir + "thumbnails/photos/image2.jpg",
	"readme/root/examples/thumbnails/photos/image3.jpg": examplesDir + "thumbnails/photos/image3.jpg",
	"run-reference/root/events.parquet":                 "../../data/parquet/testdata/duckdb.parquet",
	"regional-totals/root/examples/regions/totals.hcl":  examplesDir + "regions/totals.hcl",
	"regional-totals/root/examples/regions/report.hcl":  examplesDir + "regions/report.hcl",
	"install/etc/sheaf.d/sheaf.hcl":                     "../../packaging/sheaf.hcl",
	"install/etc/systemd/system/sheaf.service":          "../../packaging/sheaf.service",
}

// TestPages tests every page except the guides and the recipes as a reader would use it: it runs each job, starts an agent with each
// configuration, and types each command, in the order of the page. The content of an example determines its kind.
func TestPages(t *testing.T) {
	files := slices.DeleteFunc(pages(t), func(f string) bool {
		// These have no examples, and would share their machines with docs/security.md and README.md.
		isNamesake := filepath.Base(f) == "SECURITY.md" || strings.HasSuffix(f, "docs/README.md")
		return isNamesake || f == guideFile || f == regionsFile || f == ownCAFile || f == recipesFile ||
			slices.Contains([]string{"python.md", "pods.md", "kubernetes.md"}, filepath.Base(f)) // see e2e/python, kubernetes and pools
	})
	var machines []machine
	for i, f := range files {
		machines = append(machines, machine{machineName(f), "10.20.0." + string(rune('0'+i/10+1)) + string(rune('0'+i%10))})
	}
	for name := range pageSetups {
		if !slices.ContainsFunc(machines, func(m machine) bool { return m.name == name }) {
			t.Errorf("there is no page %q", name)
		}
	}
	s := newSite(t, machines)
	startServices(s)
	for path, b := range builds {
		env := []string{"GOOS=" + b.goos}
		if b.goarch != "" {
			env = append(env, "GOARCH="+b.goarch)
		}
		if err := harness.Build(s.path(path), b.pkg, env...); err != nil {
			t.Fatal(err)
		}
	}
	for path, from := range copies {
		b, err := os.ReadFile(from)
		if err != nil {
			t.Fatal(err)
		}
		s.write(path, string(b))
	}
	for _, file := range files {
		t.Run(pageName(file), func(t *testing.T) {
			t.Parallel()
			own := *s
			own.t = t
			r := newReader(&own, file)
			defer func() {
				if t.Failed() {
					t.Log(own.logs())
				}
			}()
			r.read()
		})
	}
}

// pageName is the name of a page's file, or of an example's folder.
func pageName(file string) string {
	if strings.HasPrefix(file, examplesDir) {
		return "example-" + filepath.Base(filepath.Dir(file))
	}
	return filepath.Base(file)
}

func machineName(file string) string {
	return strings.ToLower(strings.TrimSuffix(pageName(file), ".md"))
}

// reader follows a page on a machine.
type reader struct {
	pageSetup
	s       *site
	machine string
	blocks  []block
	printed string // by the last commands
	results int    // number of downloaded results
}

func newReader(s *site, file string) *reader {
	s.t.Helper()
	r := &reader{s: s, machine: machineName(file)}
	r.pageSetup = pageSetups[r.machine]
	var headings []string
	r.blocks, headings = readPage(s.t, file)
	r.blocks = slices.DeleteFunc(r.blocks, func(b block) bool { return b.section == r.skipped })
	for _, hooks := range []map[string]string{r.before, r.after} {
		for section := range hooks {
			if !slices.Contains(headings, section) {
				s.t.Fatalf("%s has no section %q", file, section)
			}
		}
	}
	return r
}

func (r *reader) read() {
	if len(r.blocks) == 0 {
		return
	}
	r.prepare()
	for i, b := range r.blocks {
		start := time.Now()
		if i == 0 || r.blocks[i-1].section != b.section {
			r.run(r.before[b.section])
		}
		if action := r.actionFor(b); action == nil {
			r.s.t.Errorf("%s:%d: unknown kind of example:\n%s", b.page, b.line, b.text)
		} else {
			action(i)
		}
		if i == len(r.blocks)-1 || r.blocks[i+1].section != b.section {
			r.run(r.after[b.section])
		}
		r.s.t.Logf("%s:%d took %s", b.page, b.line, time.Since(start).Round(time.Millisecond))
	}
	r.run("if systemctl is-active agent 2>/dev/null; then systemctl stop agent; fi")
}

// prepare prepares the machine for the reader.
func (r *reader) prepare() {
	r.s.t.Helper()
	if err := os.Link(harness.Binary, r.s.path(r.machine+"/usr/local/bin/agent")); err != nil {
		r.s.t.Fatal(err)
	}
	if example, ok := strings.CutPrefix(r.machine, "example-"); ok {
		if err := os.CopyFS(r.s.path(r.machine+home), os.DirFS(examplesDir+example)); err != nil {
			r.s.t.Fatal(err)
		}
	}
	script, _ := os.ReadFile("testdata/pages/" + r.machine + ".sh")
	if r.example {
		common, err := os.ReadFile("testdata/pages/example.sh")
		if err != nil {
			r.s.t.Fatal(err)
		}
		script = append(common, script...)
	}
	r.run(string(script))
	if r.swap != nil {
		pair := r.swap(r.s)
		found := false
		for i, b := range r.blocks {
			found = found || strings.Contains(b.text, pair[0])
			r.blocks[i].text = strings.ReplaceAll(b.text, pair[0], pair[1])
		}
		if !found {
			r.s.t.Errorf("no block has %s", pair[0])
		}
	}
	insertWaits(r.s.t, r.waits, r.blocks)
	if r.agent != "" {
		r.start(r.agent)
	}
	if r.example {
		blocks, _ := readPage(r.s.t, "../../docs/agent.md")
		r.startWithConfig(blocks[len(blocks)-1])
	}
}

// run runs commands that are not part of the page.
func (r *reader) run(commands string) {
	r.s.t.Helper()
	if commands != "" {
		r.s.run(r.machine, commands)
	}
}

// mentionedLater reports whether a command after a block mentions something.
func (r *reader) mentionedLater(i int, action string) bool {
	return slices.ContainsFunc(r.blocks[i+1:], func(b block) bool { return b.kind == "sh" && strings.Contains(b.text, action) })
}

// equalJSON compares JSON.
func equalJSON(a, b string) bool {
	var x, y any
	if json.Unmarshal([]byte(a), &x) != nil || json.Unmarshal([]byte(b), &y) != nil {
		return false
	}
	m, _ := json.Marshal(x)
	n, _ := json.Marshal(y)
	return string(m) == string(n)
}
