package upgrade

import (
	"fmt"
	"maps"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
)

// debianPython has the packages of e2e/install-packages.
const debianPython = "/usr/bin/python3"

// mapScript maps the function that its first argument names, on the target of its second. Each call prints a line, and so does the
// script for each result.
const mapScript = `import os
import pathlib
import sys
import time

import sheaf


def values(name):
    control = os.environ["CONTROL"]
    with open(f"{control}/calls", "a") as calls:
        print(name, file=calls)
    if os.path.exists(f"{control}/fail-{name}"):
        raise ValueError(name)
    if os.path.exists(f"{control}/hang-{name}"):
        time.sleep(600)
    print("called", name)
    return {"version": "v1", "name": name}


def files(path):
    return values(pathlib.Path(path).read_text().split()[0])


def edits(path):
    result = files(path)
    path = pathlib.Path(path)
    path.write_text(path.read_text().strip() + " edited\n")
    return result


function = globals()[sys.argv[1]]
items = sheaf.files("in/*.txt")
if function is values:
    items = [pathlib.Path(path).read_text().strip() for path in items]
for result in sheaf.map(function, items, resume="key", errors="return", jobs=1, batch_size=1,
                        on=sys.argv[2], env=["CONTROL"], interpreter=sys.executable):
    if not isinstance(result, sheaf.Failure):
        print(result["version"], result["name"], flush=True)
`

// pythonScenarios each begin with the release, like journalScenarios.
var pythonScenarios = []struct {
	name string
	run  func(*pythonTest)
}{
	{"finished", func(p *pythonTest) {
		p.checkMap("v1", "a b c", "a b c")
		p.upgrade()
		p.checkMap("v1", "a b c", "")
		p.checkMap("v1", "a b c", "")
	}},
	{"failed", func(p *pythonTest) {
		p.checkFailure(p.line, "b", mapOutcome("v1", "a c", "a b c"))
		p.upgrade()
		p.checkMap("v1", "a b c", "b")
	}},
	{"killed", func(p *pythonTest) {
		p.killDuring(p.line, "b", "v1 a\n")
		p.checkCalls([]string{"a", "b"})
		p.upgrade()
		p.checkMap("v1", "a b c", "b c")
	}},
	{"changed item", func(p *pythonTest) {
		p.checkMap("v1", "a b c", "a b c")
		p.upgrade()
		p.shell("echo x >in/2.txt")
		p.checkMap("v1", "a x c", "x")
	}},
	{"changed function", func(p *pythonTest) {
		p.checkMap("v1", "a b c", "a b c")
		p.upgrade()
		p.shell("sed -i s/v1/v2/ map.py")
		if p.editsItems {
			p.shell("exits 1 " + p.line + " 2> $CONTROL/err; grep -q 'out of date' $CONTROL/err")
			p.checkEditedOnce([]string{"a", "b", "c"})
		} else {
			p.checkMap("v2", "a b c", "a b c")
		}
	}},
}

// TestPythonResultsStayResumable: the package and binary of this version use the results that those of a release have kept for
// sheaf.map(resume=). They repeat no finished call, and make those that are unfinished or have changed.
func TestPythonResultsStayResumable(t *testing.T) {
	eachLocalRelease(t, func(t *testing.T, from *release) {
		source := harness.TempDir(t)
		if err := checkOut(from.commit, source, "python/sheaf"); err != nil {
			t.Fatal(err)
		}
		for i, function := range []string{"values", "files", "edits"} {
			for j, target := range targets {
				for _, scenario := range selectScenarios(pythonScenarios, from, i, j) {
					t.Run(function+"/"+target.name+"/"+scenario.name, func(t *testing.T) {
						t.Parallel()
						scenario.run(newPythonTest(t, from, source, function, target.on))
					})
				}
			}
		}
	})
}

// readsScript has calls that read a common file and one of their own, and look for a third.
const readsScript = `import os
import sheaf

def call(name):
    with open(os.environ["CONTROL"] + "/calls", "a") as calls:
        print(name, file=calls)
    return "".join(open(path).read().strip() for path in ["all.cfg", name + ".cfg", name + ".opt"] if os.path.exists(path))

print(*sheaf.map(call, ["a", "b"], resume="key", jobs=1, batch_size=1))
`

// TestPythonResultsNoticeEdits: the files that a release has recorded for its results still count in each later run.
func TestPythonResultsNoticeEdits(t *testing.T) {
	t.Parallel()
	eachLocalRelease(t, func(t *testing.T, from *release) {
		source := harness.TempDir(t)
		if err := checkOut(from.commit, source, "python/sheaf"); err != nil {
			t.Fatal(err)
		}
		p := newPythonTest(t, from, source, "", "")
		harness.WriteFile(t, filepath.Join(p.dir, "map.py"), readsScript)
		p.shell("echo 1 >all.cfg; echo 2 >a.cfg; echo 3 >b.cfg")
		p.check(p.line, outcome{calls: []string{"a", "b"}, stdout: "12 13\n"})
		p.upgrade()
		if from.level < level.Traces { // nobody knows all that its calls have read
			p.check(p.line, outcome{stdout: "12 13\n"})
			p.shell("echo 4 >b.cfg; exits 1 " + p.line + " 2> $CONTROL/err; grep -q 'add rerun=True' $CONTROL/err")
			return
		}
		for _, step := range []struct{ edit, calls, stdout string }{
			{"true", "", "12 13"}, {"echo 4 >b.cfg", "b", "12 14"}, {"true", "", "12 14"}, {"echo 5 >all.cfg", "a b", "52 54"},
			{"true", "", "52 54"},
		} {
			p.shell(step.edit)
			p.check(p.line, outcome{calls: strings.Fields(step.calls), stdout: step.stdout + "\n"})
		}
	})
}

// pythonTest is a project with mapScript and a virtualenv.
type pythonTest struct {
	*project
	line       string // runs the script
	editsItems bool
}

// newPythonTest creates a project, and installs a release with the package from its source tree.
func newPythonTest(t *testing.T, from *release, source, function, on string) *pythonTest {
	t.Helper()
	files := map[string]string{"map.py": mapScript}
	maps.Copy(files, threeFiles)
	p := &pythonTest{
		project:    newProject(t, from, files),
		line:       fmt.Sprintf("~/venv/bin/python map.py %s %s", function, on),
		editsItems: function == "edits",
	}
	p.shell(debianPython + " -m venv --system-site-packages --without-pip ~/venv")
	p.installPackage(source)
	return p
}

// installPackage replaces the package in the virtualenv with that of a source tree. In PYTHONPATH it would count as the user's code.
func (p *pythonTest) installPackage(source string) {
	p.t.Helper()
	p.shell(fmt.Sprintf("cd ~/venv/lib/*/site-packages; rm -rf sheaf; cp -r %q .", filepath.Join(source, "python", "sheaf")))
}

// upgrade installs the binary and the package of this version.
func (p *pythonTest) upgrade() {
	p.t.Helper()
	source, err := filepath.Abs("../..")
	if err != nil {
		p.t.Fatal(err)
	}
	p.project.upgrade()
	p.installPackage(source)
}

// mapOutcome returns the outcome of mapScript. results and calls are names, separated by spaces.
func mapOutcome(version, results, calls string) outcome {
	want := outcome{calls: strings.Fields(calls)}
	for name := range strings.FieldsSeq(results) {
		want.stdout += fmt.Sprintf("called %s\n%s %s\n", name, version, name)
	}
	return want
}

// checkMap runs the script, which must have a result for each item.
func (p *pythonTest) checkMap(version, results, calls string) {
	p.t.Helper()
	p.check(p.line, mapOutcome(version, results, calls))
	if p.editsItems {
		p.checkEditedOnce(strings.Fields(results))
	}
}
