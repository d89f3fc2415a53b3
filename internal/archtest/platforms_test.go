package archtest

import (
	"encoding/json"
	"errors"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// TestPlatformsCompile type-checks the program for the other systems that make builds it for. That takes seconds, while
// compiling the standard library and all dependencies for each of them would take minutes.
func TestPlatformsCompile(t *testing.T) {
	for _, platform := range []string{"darwin/arm64", "windows/amd64"} {
		t.Run(platform, func(t *testing.T) {
			t.Parallel()
			for _, err := range typeErrors(t, platform) {
				t.Error(err)
			}
		})
	}
}

// source is a package as go list prints it.
type source struct {
	ImportPath, Dir string
	GoFiles         []string
	ImportMap       map[string]string
	Error           *struct{ Err string }
}

// typeErrors type-checks the main package and its dependencies for a platform. It ignores the function bodies of other
// modules.
func typeErrors(t *testing.T, platform string) []error {
	t.Helper()
	system, arch, _ := strings.Cut(platform, "/")
	list := exec.Command("go", "list", "-e", "-deps", "-tags", "hashicorpmetrics", "-json=ImportPath,Dir,GoFiles,ImportMap,Error",
		module[:len(module)-1])
	list.Env = append(os.Environ(), "GOOS="+system, "GOARCH="+arch, "CGO_ENABLED=0")
	list.Stderr = os.Stderr
	out, err := list.Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	var found []error
	files := token.NewFileSet()
	checked := map[string]*types.Package{"unsafe": types.Unsafe}
	for dec := json.NewDecoder(strings.NewReader(string(out))); ; { // dependencies come first
		var p source
		if err := dec.Decode(&p); errors.Is(err, io.EOF) {
			return found
		} else if err != nil {
			t.Fatal(err)
		}
		if p.ImportPath == "unsafe" {
			continue
		}
		if p.Error != nil {
			found = append(found, errors.New(p.Error.Err))
			continue
		}
		ours := strings.HasPrefix(p.ImportPath+"/", module)
		var parsed []*ast.File
		for _, name := range p.GoFiles {
			f, err := parser.ParseFile(files, filepath.Join(p.Dir, name), nil, parser.SkipObjectResolution)
			if err != nil {
				t.Fatal(err)
			}
			parsed = append(parsed, f)
		}
		conf := types.Config{
			IgnoreFuncBodies: !ours, Sizes: types.SizesFor("gc", arch), FakeImportC: true,
			Importer: importer(func(path string) (*types.Package, error) {
				if mapped, ok := p.ImportMap[path]; ok {
					path = mapped
				}
				if pkg := checked[path]; pkg != nil {
					return pkg, nil
				}
				return nil, errors.New("no package " + path)
			}),
			Error: func(err error) {
				if ours {
					found = append(found, err)
				}
			},
		}
		checked[p.ImportPath], _ = conf.Check(p.ImportPath, files, parsed, nil) // errors are collected above
	}
}

type importer func(string) (*types.Package, error)

func (i importer) Import(path string) (*types.Package, error) { return i(path) }
