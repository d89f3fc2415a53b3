package archtest

import (
	"bytes"
	"compress/gzip"
	"flag"
	"go/token"
	"go/types"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/gcexportdata"
	gopackages "golang.org/x/tools/go/packages"
)

var recordAPI = flag.String("record-api", "", "first store the public API of a release, given as `VERSION=DIRECTORY` of its source")

// publicPackages are those that other programs may import.
var publicPackages = []string{"./api/...", "./sheaf/...", "./jobspec/...", "./drivers/..."}

// TestPublicAPIStaysCompatible fails if a program that was written against a release would no longer compile. testdata/public_api has the
// export data of each release. Its file released.txt lists the incompatible changes that releases have made: do not add to it.
func TestPublicAPIStaysCompatible(t *testing.T) {
	if version, dir, ok := strings.Cut(*recordAPI, "="); ok {
		writeAPI(t, "testdata/public_api/"+version+".gz", dir)
	}
	released, err := os.ReadFile("testdata/public_api/released.txt")
	files, _ := filepath.Glob("testdata/public_api/*.gz") // the pattern is valid
	if err != nil || len(files) == 0 {
		t.Fatalf("got %v and %d releases, want the API of each", err, len(files))
	}
	_, packages := loadAPI(t, "../..")
	current := &apidiff.Module{Path: strings.TrimSuffix(module, "/"), Packages: packages}
	for _, file := range files {
		old := &apidiff.Module{Path: current.Path, Packages: readAPI(t, file)}
		for _, change := range followAlias(apidiff.ModuleChanges(old, current).Changes, old, current) {
			line := "since " + strings.TrimSuffix(filepath.Base(file), ".gz") + ": " + change.Message
			if !change.Compatible && !isInternalRename(change.Message) && !slices.Contains(strings.Split(string(released), "\n"), line) {
				t.Error(line)
			}
		}
	}
}

// followAlias compares apptainer.Driver with the type for which it is an alias now. apidiff takes any type of another package for a change.
func followAlias(changes []apidiff.Change, old, current *apidiff.Module) []apidiff.Change {
	find := func(m *apidiff.Module, name string) *types.Package {
		return m.Packages[slices.IndexFunc(m.Packages, func(p *types.Package) bool { return p.Name() == name })]
	}
	others := slices.DeleteFunc(slices.Clone(changes), func(c apidiff.Change) bool {
		return c.Message == "./drivers/apptainer.Driver: changed from Driver to "+module+"drivers/containerexec.Driver" ||
			c.Message == "./drivers/apptainer.New: changed from func() *Driver to func() *Driver"
	})
	if len(others) == len(changes) { // a release before that driver, or after the move
		return changes
	}
	return append(others, apidiff.Changes(find(old, "apptainer"), find(current, "containerexec")).Changes...)
}

// isInternalRename reports whether a type has only followed the rename of its internal package, which no other module can name.
func isInternalRename(message string) bool {
	_, change, _ := strings.Cut(message, ": changed from ")
	before, after, found := strings.Cut(change, " to ")
	return found && before != after && strings.ReplaceAll(before, "/internal/launcher.", "/internal/localexec.") == after
}

// loadAPI returns the public packages of the source in a directory.
func loadAPI(t *testing.T, dir string) (*token.FileSet, []*types.Package) {
	t.Helper()
	conf := &gopackages.Config{Mode: gopackages.NeedName | gopackages.NeedTypes, Dir: dir, Fset: token.NewFileSet(),
		BuildFlags: []string{"-tags=hashicorpmetrics"}}
	loaded, err := gopackages.Load(conf, publicPackages...)
	if err != nil || gopackages.PrintErrors(loaded) > 0 {
		t.Fatalf("load the public packages: %v", err)
	}
	var public []*types.Package
	for _, p := range loaded {
		if p.Name != "main" && !strings.Contains(p.PkgPath, "/internal/") {
			public = append(public, p.Types)
		}
	}
	return conf.Fset, public
}

func writeAPI(t *testing.T, file, dir string) {
	t.Helper()
	var data bytes.Buffer
	w, _ := gzip.NewWriterLevel(&data, gzip.BestCompression) // the level is valid
	_, packages := loadAPI(t, dir)
	err := gcexportdata.WriteBundle(w, token.NewFileSet(), packages) // without positions, which have the machine's paths
	if err == nil {
		err = w.Close()
	}
	if err == nil {
		err = os.WriteFile(file, data.Bytes(), 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

func readAPI(t *testing.T, file string) []*types.Package {
	t.Helper()
	data, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	r, err := gzip.NewReader(bytes.NewReader(data))
	if err != nil {
		t.Fatal(err)
	}
	packages, err := gcexportdata.ReadBundle(r, token.NewFileSet(), map[string]*types.Package{})
	if err != nil {
		t.Fatalf("%s: %v", file, err)
	}
	return packages
}
