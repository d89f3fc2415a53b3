package archtest

import (
	"archive/zip"
	"bytes"
	"errors"
	"flag"
	"go/token"
	"go/types"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/exp/apidiff"
	"golang.org/x/tools/go/gcexportdata"
	gopackages "golang.org/x/tools/go/packages"
)

var recordAPI = flag.String("record-api", "", "first store the public API of a release, given the `DIRECTORY` of its source")

// publicPackages are those that the manual offers to other programs.
var publicPackages = []string{"./api", "./sheaf", "./drivers", "./drivers/plugin", "./drivers/driverpb", "./drivers/drivertest",
	"./drivers/mount", "./drivers/oomscore"}

// releasedAPI has the export data of each of these packages in the last release.
const releasedAPI = "testdata/public_api.zip"

// removedNames are gone on purpose since the last release. The changelog must name each.
var removedNames = []string{"WaiveChecks", "HasStatedZeros", "CopyOutdated"}

// TestPublicAPIStaysCompatible fails if a program that was written against the last release would no longer compile.
func TestPublicAPIStaysCompatible(t *testing.T) {
	if *recordAPI != "" {
		writeAPI(t, releasedAPI, *recordAPI)
	}
	current := &apidiff.Module{Path: strings.TrimSuffix(module, "/"), Packages: loadAPI(t, "../..")}
	old := &apidiff.Module{Path: current.Path, Packages: readAPI(t, releasedAPI)}
	if len(old.Packages) != len(publicPackages) {
		t.Fatalf("got %d packages of the release, want %d", len(old.Packages), len(publicPackages))
	}
	changelog, err := os.ReadFile("../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, change := range apidiff.ModuleChanges(old, current).Changes {
		isAnnounced := slices.ContainsFunc(removedNames, func(name string) bool {
			return strings.HasSuffix(change.Message, "."+name+": removed") && bytes.Contains(changelog, []byte(name))
		})
		if !change.Compatible && !isAnnounced {
			t.Error(change.Message)
		}
	}
}

// loadAPI returns the public packages of the source in a directory.
func loadAPI(t *testing.T, dir string) []*types.Package {
	t.Helper()
	conf := &gopackages.Config{Mode: gopackages.NeedName | gopackages.NeedTypes, Dir: dir, Fset: token.NewFileSet(),
		BuildFlags: []string{"-tags=hashicorpmetrics"}}
	loaded, err := gopackages.Load(conf, publicPackages...)
	if err != nil || gopackages.PrintErrors(loaded) > 0 {
		t.Fatalf("load the public packages: %v", err)
	}
	var public []*types.Package
	for _, p := range loaded {
		public = append(public, p.Types)
	}
	return public
}

func writeAPI(t *testing.T, file, dir string) {
	t.Helper()
	var data bytes.Buffer
	archive := zip.NewWriter(&data)
	for _, p := range loadAPI(t, dir) {
		w, err := archive.Create(p.Path())
		if err == nil {
			err = gcexportdata.Write(w, token.NewFileSet(), p) // without positions, which have the machine's paths
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := errors.Join(archive.Close(), os.WriteFile(file, data.Bytes(), 0o644)); err != nil {
		t.Fatal(err)
	}
}

func readAPI(t *testing.T, file string) []*types.Package {
	t.Helper()
	archive, err := zip.OpenReader(file)
	if err != nil {
		t.Fatal(err)
	}
	defer archive.Close()
	var packages []*types.Package
	imports := map[string]*types.Package{}
	for _, f := range archive.File {
		r, err := f.Open()
		if err != nil {
			t.Fatal(err)
		}
		p, err := gcexportdata.Read(r, token.NewFileSet(), imports, f.Name)
		r.Close()
		if err != nil {
			t.Fatalf("%s: %v; if its format is outdated, store it again with -record-api", file, err)
		}
		packages = append(packages, p)
	}
	return packages
}
