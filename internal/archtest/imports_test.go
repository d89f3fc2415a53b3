package archtest

import (
	"encoding/json"
	"errors"
	"go/parser"
	"go/token"
	"io"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

const module = "github.com/sheaf-run/agent/"

// mayImport lists, for each part of the tree, the parts that its product code may import. The longest matching prefix
// counts. Imports always point downwards: a part defines interfaces for its needs from the parts above it. Every part may import
// the packages of everywhere.
var mayImport = map[string][]string{
	"sheaf": {},
	"api":   {"sheaf"},
	"jobspec": {"sheaf", "sheaf/schemes", "data/shard", "data/rows", "internal/cron", "jobspec/shellscript", "sheaf/workdir",
		"internal/hostpath", "examples"},
	"jobspec/bacalhau": {"sheaf", "jobspec"},
	"data/source": {"sheaf", "sheaf/schemes", "internal/wait", "data/source", "data/symlink", "data/decompress",
		"data/dialect", "internal/hostpath", "internal/fsuser", "sheaf/workdir", "internal/network/iprange",
		"internal/network/retryafter", "data/intact"},
	"data/shard":        {"sheaf"},
	"data/rows":         {"sheaf", "data/shard", "data/dialect", "data/decompress"},
	"data/dialect":      {"sheaf", "data/decompress"},
	"data/decompress":   {"sheaf"},
	"data/records":      {"sheaf", "data/dialect", "data/decompress", "data/parquet"},
	"data/parquet":      {"sheaf"},
	"data/cache":        {"sheaf", "data/source", "data/intact"},
	"data/intact":       {"data/sparse"},
	"data/pack":         {"sheaf"},
	"data/beneath":      {},
	"data/rmtree":       {},
	"internal/filelock": {"sheaf", "sheaf/workdir"},
	"internal/fsuser":   {},
	"data/sparse":       {},
	"data/inotify":      {},
	"data/symlink":      {},
	"data/stage": {"sheaf", "data/source", "data/shard", "data/records", "data/rmtree", "data/sparse", "data/inotify",
		"sheaf/workdir", "data/intact"},
	"data/workspace": {"sheaf", "data/beneath", "data/rmtree", "data/sparse", "data/inotify", "sheaf/workdir"},
	"data/output": {"sheaf", "data/output", "data/beneath", "data/rmtree", "data/symlink", "data/sparse", "internal/durable",
		"data/dialect", "data/bucket", "internal/copytree", "internal/deliver", "data/intact"},
	"data/publish":       {"sheaf", "data/output", "data/sparse", "data/source", "data/bucket"},
	"data/bucket":        {"sheaf", "data/source/s3"},
	"drivers":            {"sheaf", "drivers/driverpb", "sheaf/workdir"},
	"drivers/driverpb":   {},
	"drivers/proctree":   {},
	"drivers/oomscore":   {},
	"drivers/plugin":     {"sheaf", "drivers", "drivers/driverpb", "drivers/proctree"},
	"drivers/drivertest": {"sheaf", "drivers", "drivers/driverpb", "drivers/plugin"},
	"drivers/cgroup":     {"sheaf", "drivers/proctree"},
	"drivers/internal":   {"drivers/driverpb", "drivers/proctree"},
	"drivers/mount":      {"drivers/driverpb", "data/beneath"},
	"drivers/reaper":     {"drivers/background"},
	"drivers/background": {},
	"drivers/trace": {"sheaf/subpath", "sheaf/toolpath", "drivers/proctree", "userfiles/deps", "internal/fsuser",
		"internal/hostpath"},
	"drivers/supervisor": {"data/rmtree", "drivers/proctree", "drivers/background", "drivers/internal"},
	"drivers/mock":       {"sheaf", "drivers", "drivers/driverpb"},
	"drivers/exec": {"sheaf", "drivers", "drivers/driverpb", "drivers/cgroup", "drivers/oomscore", "drivers/proctree",
		"drivers/mount", "drivers/trace", "drivers/internal", "drivers/background", "data/rmtree", "data/inotify",
		"userfiles/deps", "internal/localexec", "jobspec/shellscript", "internal/hostpath"},
	"drivers/wasm": {"sheaf", "drivers", "drivers/driverpb", "drivers/cgroup", "drivers/oomscore", "drivers/mount", "data/rmtree",
		"drivers/schema", "data/decompress"},
	"drivers/containerd": {"sheaf", "drivers", "drivers/driverpb", "drivers/cgroup", "drivers/oomscore", "drivers/mount",
		"drivers/reaper", "drivers/supervisor", "data/rmtree", "data/source/httpio", "data/decompress", "internal/registry",
		"drivers/internal"},
	"drivers/containerexec":   {"sheaf", "drivers", "data/rmtree", "internal/localexec", "internal/engine"},
	"drivers/pod":             {"sheaf", "drivers", "data/rmtree", "data/stage", "internal/pod"},
	"drivers/builtin":         {"sheaf", "drivers", "internal/localexec", "internal/pod"},
	"drivers/schema":          {"sheaf"},
	"server":                  {"sheaf", "server", "internal", "data/rows"},
	"server/clock":            {},
	"server/control":          {"sheaf", "server/clock", "server/fsm", "server/scheduler", "server/state", "internal/wait"},
	"server/match":            {"sheaf", "sheaf/schemes", "internal/level"},
	"server/scheduler":        {"sheaf", "server/match", "jobspec/fixedpath"},
	"server/leader/straggler": {"sheaf"},
	"server/state": {"sheaf", "data/shard", "server/state", "internal/network/wire", "internal/level", "internal/durable",
		"internal/errorline", "internal/network/membership"},
	"server/reuse": {"sheaf", "data/shard", "server/state", "server/fsm", "server/control", "server/outputs", "internal",
		"jobspec/shellscript"},
	"server/outputs": {"sheaf", "data/shard", "data/rows", "server/state", "internal/network/wire"},
	"server/runlist": {"sheaf", "server/state"},
	"server/fsm": {"sheaf", "server/match", "server/state", "server/fsm", "internal/network/wire", "internal/level", "internal/cron",
		"internal/network/delivery", "internal/errorline"},
	"server/multiregion": {"sheaf", "server", "internal", "data/rows", "data/shard", "data/output", "data/pack"},
	"server/simtest":     {"sheaf", "server", "internal", "data/publish"},
	"client":             {"sheaf", "client", "data", "drivers", "internal", "jobspec/shellscript", "jobspec/fixedpath", "userfiles/deps"},
	"agent": {"sheaf", "agent", "server", "client", "jobspec", "data/source", "data/rows", "drivers/schema", "internal",
		"drivers/pod", "data/dialect", "data/shard", "api", "ui", "userfiles"},
	"command": {"sheaf", "api", "jobspec", "command", "data/output/result", "data/rows", "data/shard", "data/source",
		"drivers/schema", "agent", "internal", "data/dialect", "data/records", "data/pack", "data/bucket", "packaging", "launch", "resume",
		"userfiles", "data/rmtree"},
	"command/job/localagent": {"sheaf", "api", "command", "agent", "internal", "drivers/schema", "drivers/containerexec",
		"drivers/containerd", "drivers/driverpb", "launch", "resume", "userfiles", "data/rmtree"},
	"launch":             {"sheaf", "api", "jobspec", "internal", "userfiles/userfile"},
	"resume":             {"sheaf", "internal", "data/bucket", "data/rmtree", "jobspec/shellscript", "userfiles"},
	"userfiles":          {"sheaf", "internal", "data/output/result", "data/shard", "data/source", "data/dialect", "jobspec/shellscript"},
	"userfiles/jobfiles": {"sheaf", "internal", "jobspec", "userfiles"},
	"examples":           {},
	"packaging":          {},
	"ui":                 {},
	"internal":           {"sheaf", "internal"},
}

var everywhere = []string{"internal/wait", "internal/stall", "internal/testkit/needs",
	"internal/filelock", "internal/netfs", "internal/testkit/seeded", "internal/testkit/inconclusive", "internal/inode",
	"internal/textfile", "internal/tempfile", "internal/jsontext", "internal/procstat", "internal/durable", "internal/fileversion",
	"internal/dbfile"}

type listed struct {
	ImportPath string
	Imports    []string
}

func packages(t *testing.T) []listed {
	t.Helper()
	out, err := exec.Command("go", "list", "-json=ImportPath,Imports", module+"...").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var all []listed
	for dec := json.NewDecoder(strings.NewReader(string(out))); ; {
		var p listed
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			return all
		} else if err != nil {
			t.Fatal(err)
		}
		all = append(all, p)
	}
}

// within reports whether a package path belongs to a part.
func within(path, part string) bool { return path == part || strings.HasPrefix(path, part+"/") }

// partOf returns the most specific part in mayImport that contains the path.
func partOf(path string) (string, bool) {
	best, found := "", false
	for part := range mayImport {
		if within(path, part) && len(part) >= len(best) {
			best, found = part, true
		}
	}
	return best, found
}

// topDirectories are ordered from the bottom.
var topDirectories = []string{"sheaf", "internal", "examples", "packaging", "ui", "api", "data", "jobspec", "userfiles", "drivers",
	"server", "client", "launch", "resume", "agent", "command", "e2e"}

// TestTopDirectoriesAreLayers: a top directory imports only those below it, whatever mayImport allows.
func TestTopDirectoriesAreLayers(t *testing.T) {
	layer := func(path string) int {
		return slices.IndexFunc(topDirectories, func(top string) bool { return within(path, module+top) })
	}
	for _, p := range packages(t) {
		if p.ImportPath+"/" == module {
			continue
		}
		for _, imported := range p.Imports {
			if layer(imported) > layer(p.ImportPath) {
				t.Errorf("got an import of %s in %s, want only imports of lower directories", imported, p.ImportPath)
			}
		}
	}
}

// commandLayers are the layers below package command, from the bottom.
var commandLayers = []string{"term", "admin", "job", "target", "runner", "run", "via"}

// commandLayer returns the index of a package's layer, or -1.
func commandLayer(path string) int {
	if path == module+"command" {
		return len(commandLayers)
	}
	return slices.IndexFunc(commandLayers, func(layer string) bool { return within(path, module+"command/"+layer) })
}

// TestCommandLayers: a layer of the command line imports only itself and those below it.
func TestCommandLayers(t *testing.T) {
	for _, p := range packages(t) {
		if !within(p.ImportPath, module+"command") {
			continue
		}
		layer := commandLayer(p.ImportPath)
		if layer < 0 {
			t.Errorf("got %s, want it in one of %v", p.ImportPath, commandLayers)
		}
		for _, imported := range p.Imports {
			if commandLayer(imported) > layer {
				t.Errorf("got an import of %s in %s, want only imports of lower layers", imported, p.ImportPath)
			}
		}
	}
}

func TestImportsPointDownwards(t *testing.T) {
	seen := 0
	for _, p := range packages(t) {
		from := strings.TrimPrefix(p.ImportPath, module)
		if p.ImportPath+"/" == module || from == "main" || within(from, "e2e") || within(from, "internal/archtest") {
			continue
		}
		part, ok := partOf(from)
		if !ok {
			t.Errorf("%s lies in no known part of the tree: add it to the layout in ARCHITECTURE.md and here", from)
			continue
		}
		seen++
		for _, imp := range p.Imports {
			to, ours := strings.CutPrefix(imp, module)
			if !ours || slices.Contains(everywhere, to) || within(to, part) && part != "drivers" {
				continue
			}
			allowed := false
			for _, a := range mayImport[part] {
				allowed = allowed || within(to, a)
			}
			if !allowed {
				t.Errorf("%s imports %s: %s may import only %v", from, to, part, mayImport[part])
			}
		}
	}
	if seen < 5 {
		t.Fatalf("saw only %d packages: the test looks at the wrong tree", seen)
	}
}

// TestFewFilesStartAgents: only two files of the command line start agents; everything else uses the API.
func TestFewFilesStartAgents(t *testing.T) {
	root, files := tracked(t)
	found := 0
	for _, f := range files {
		if !strings.HasPrefix(f, "command/") || !strings.HasSuffix(f, ".go") {
			continue
		}
		parsed, err := parser.ParseFile(token.NewFileSet(), filepath.Join(root, f), nil, parser.ImportsOnly)
		if err != nil {
			t.Fatal(err)
		}
		for _, imp := range parsed.Imports {
			if imp.Path.Value != `"`+module+`agent"` {
				continue
			}
			found++
			if f != "command/start.go" && f != "command/job/localagent/localagent.go" {
				t.Errorf("%s imports the agent: only command/start.go and command/job/localagent start one", f)
			}
		}
	}
	if found == 0 {
		t.Error("no file starts an agent: the test looks at the wrong place")
	}
}

// TestPureParts fails if a package that must be testable without a machine uses one.
func TestPureParts(t *testing.T) {
	forbidden := []string{"net", "net/http", "os", "os/exec", "math/rand", "math/rand/v2", "google.golang.org/grpc"}
	for _, p := range packages(t) {
		from := strings.TrimPrefix(p.ImportPath, module)
		if from != "sheaf" && from != "data/shard" && from != "data/dialect" && from != "server/match" && from != "server/scheduler" &&
			from != "server/leader/straggler" && from != "server/leader/nodehealth" && from != "server/fsm" && from != "server/dispatch" {
			continue
		}
		for _, imp := range p.Imports {
			for _, f := range forbidden {
				if imp == f {
					t.Errorf("%s is pure and may not import %s", from, f)
				}
			}
		}
	}
}
