package operations

import (
	"encoding/json"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// pageSetup is the environment of a page's reader. testdata/pages creates the files and programs that the examples name.
// Write setups, builds and copies as literals: after a release, readEdition reads them from its source.
type pageSetup struct {
	agent   string            // the command that runs the agent when the reader starts
	example bool              // the same, with the last configuration of docs/agent.md
	before  map[string]string // commands to run before a section, by its heading
	after   map[string]string // commands that must succeed after it
	waits   map[string]string // commands to run before a line, by its beginning: a person types slowly enough without them
	swap    [2]string         // text on the page, and its replacement
	lookup  [2]string         // text on the page that changes each time, and a command that prints its replacement as the first word
	varying []string          // the sections whose output is only an illustration
	skipped string            // the section that e2e/kubernetes follows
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

// program is a Go package with one file, main.go, and the platform to build it for.
type program struct{ pkg, goos, goarch string }

// builds are the programs that machines get, by machine and path.
var builds = map[string]program{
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

// edition is the manual of one commit, with the setups of its pages.
type edition struct {
	dir    string // this package's directory in that commit; all other paths are relative to it
	setups map[string]pageSetup
	builds map[string]program
	copies map[string]string
}

// current is the manual of this tree.
var current = edition{dir: ".", setups: pageSetups, builds: builds, copies: copies}

func (e edition) path(file string) string { return filepath.Join(e.dir, file) }

// hasOwnTest reports whether a page is left to another test: one of this package, or of e2e/python, pipelines, kubernetes or pools.
func hasOwnTest(file string) bool {
	return slices.Contains([]string{guideFile, regionsFile, ownCAFile, recipesFile, examplesDir + "samples/README.md"}, file) ||
		slices.Contains([]string{"python.md", "pods.md", "kubernetes.md"}, filepath.Base(file))
}

// readerPages returns the pages that a reader follows on one machine.
func (e edition) readerPages(t testing.TB) []string {
	t.Helper()
	return slices.DeleteFunc(e.pages(t), func(f string) bool {
		// These have no examples, and would share their machines with docs/security.md and README.md.
		isNamesake := filepath.Base(f) == "SECURITY.md" || strings.HasSuffix(f, "docs/README.md")
		return isNamesake || hasOwnTest(f)
	})
}

// TestPages tests every page except the guides and the recipes as a reader would use it: it runs each job, starts an agent with each
// configuration, and types each command, in the order of the page. The content of an example determines its kind.
func TestPages(t *testing.T) {
	files := current.readerPages(t)
	for name := range current.setups {
		if !slices.ContainsFunc(files, func(f string) bool { return machineName(f) == name }) {
			t.Errorf("there is no page %q", name)
		}
	}
	followPages(t, files, func(t *testing.T, file string) *reader { return newReader(t, current, file) })
}

// followPages has a reader follow each page, in a subtest and on a machine of its own.
func followPages(t *testing.T, files []string, open func(t *testing.T, file string) *reader) {
	var machines []machine
	for i, f := range files {
		machines = append(machines, machine{machineName(f), "10.20.0." + strconv.Itoa(10+i)})
	}
	s := newSite(t, machines)
	startServices(s)
	for _, file := range files {
		t.Run(pageName(file), func(t *testing.T) {
			t.Parallel()
			own := *s
			own.t = t
			r := open(t, file)
			r.s = &own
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
	s        *site
	machine  string
	blocks   []block
	script   string             // from testdata/pages
	config   string             // of the agent that runs when the reader starts
	project  string             // the directory of an example, which becomes the reader's
	files    map[string]string  // their sources, by path on the machine
	programs map[string]program // by path on the machine
	changes  []breakingChange
	printed  string // by the last commands
	results  int    // number of downloaded results
}

// newReader reads a page and its setup. The reader has no site yet.
func newReader(t testing.TB, e edition, file string) *reader {
	t.Helper()
	r := &reader{machine: machineName(file), files: map[string]string{}, programs: map[string]program{}}
	r.pageSetup = e.setups[r.machine]
	var headings []string
	r.blocks, headings = readPage(t, e.path(file))
	r.blocks = slices.DeleteFunc(r.blocks, func(b block) bool { return b.section == r.skipped })
	for _, hooks := range []map[string]string{r.before, r.after} {
		for section := range hooks {
			if !slices.Contains(headings, section) {
				t.Fatalf("%s has no section %q", file, section)
			}
		}
	}
	script, _ := os.ReadFile(e.path("testdata/pages/" + r.machine + ".sh")) // most pages have none
	r.script = string(script)
	if r.example {
		r.script = harness.ReadFile(t, e.path("testdata/pages/example.sh")) + r.script
		blocks, _ := readPage(t, e.path("../../docs/agent.md"))
		r.config = blocks[len(blocks)-1].text
	}
	if example, ok := strings.CutPrefix(r.machine, "example-"); ok {
		r.project = e.path(examplesDir + example)
	}
	for path, source := range e.copies {
		if path, ok := strings.CutPrefix(path, r.machine+"/"); ok {
			r.files[path] = e.path(source)
		}
	}
	for path, p := range e.builds {
		if path, ok := strings.CutPrefix(path, r.machine+"/"); ok {
			r.programs[path] = program{e.path(p.pkg), p.goos, p.goarch}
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
		r.applyChanges(i)
		if err := r.follow(i); err != nil {
			r.s.t.Errorf("%s:%d, %q: %v", b.page, b.line, b.section, err)
			if b.kind != "text" { // later examples may need what this one does
				return
			}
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
	t := r.s.t
	t.Helper()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	must(os.Link(harness.Binary, r.s.path(r.machine+"/usr/local/bin/agent")))
	for path, p := range r.programs {
		env := []string{"GOOS=" + p.goos}
		if p.goarch != "" {
			env = append(env, "GOARCH="+p.goarch)
		}
		// Go builds a single file as part of this module, so a release's program gets the packages of this tree.
		must(harness.Build(r.s.path(r.machine+"/"+path), filepath.Join(p.pkg, "main.go"), env...))
	}
	for path, source := range r.files {
		r.s.write(r.machine+"/"+path, harness.ReadFile(t, source))
	}
	if r.project != "" {
		must(os.CopyFS(r.s.path(r.machine+home), os.DirFS(r.project)))
	}
	r.run(r.script)
	if r.swap[0] != "" {
		r.replace(r.swap[0], r.swap[1])
	}
	if r.lookup[0] != "" {
		r.replace(r.lookup[0], strings.Fields(r.s.run(r.machine, r.lookup[1]))[0])
	}
	insertWaits(t, r.waits, r.blocks)
	if r.agent != "" {
		must(r.start(r.agent))
	}
	if r.example {
		must(r.startWithConfig(r.config))
	}
}

// replace replaces a string in all blocks.
func (r *reader) replace(old, replacement string) {
	found := false
	for i, b := range r.blocks {
		found = found || strings.Contains(b.text, old)
		r.blocks[i].text = strings.ReplaceAll(b.text, old, replacement)
	}
	if !found {
		r.s.t.Errorf("no block has %s", old)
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
