package archtest

import (
	"archive/zip"
	"bytes"
	"flag"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/needs"
)

var updatePublicAPI = flag.Bool("update-public-api", false, "regenerate testdata/public_api from the git history")

// publicPackages are the directories whose packages other programs may import.
var publicPackages = []string{"api", "sheaf", "jobspec", "drivers"}

// releaseCommits maps each released version to its commit. After adding one, run the test with -update-public-api.
var releaseCommits = map[string]string{"0.1.0": "b77c366", "0.2.0": "97760dd", "0.3.0": "4b6ace1", "0.4.0": "ed84eb7", "0.5.0": "4ed8604"}

// removedInRelease lists the names of 0.1.0 that 0.2.0 was released without. The schemas are in drivers/schema. Do not add to it.
var removedInRelease = []string{
	"drivers/builtin.Names", "drivers/builtin.Schemas", "drivers/containerd.Schema", "drivers/exec.Schema", "drivers/mock.Schema",
	"drivers/wasm.Schema", "drivers/supervisor.Empty",
	"sheaf.Partition==", "sheaf.Split==", // 0.2.0 exports slices in them
}

// TestPublicAPIKeepsReleasedNames fails if a name that a release exported is gone, because programs written against that
// release would no longer compile. So it does if a type is no longer comparable.
// It does not compare types or signatures otherwise.
func TestPublicAPIKeepsReleasedNames(t *testing.T) {
	root, _ := tracked(t)
	current := exportedNames(t, os.DirFS(root))
	for version, commit := range releaseCommits {
		file := "testdata/public_api/" + version + ".txt"
		if *updatePublicAPI {
			names := exportedNames(t, commitFS(t, root, commit))
			if err := os.WriteFile(file, []byte(strings.Join(names, "\n")+"\n"), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		released, err := os.ReadFile(file)
		if err != nil || len(released) == 0 {
			t.Fatalf("%s: got %d bytes and error %v, want the names of the release", file, len(released), err)
		}
		for name := range strings.FieldsSeq(string(released)) {
			if _, ok := slices.BinarySearch(current, name); ok || slices.Contains(removedInRelease, name) {
				continue
			}
			if typ, ok := strings.CutSuffix(name, comparableSuffix); ok {
				t.Errorf("%s was comparable in %s and is not: give it no slice, map or function", typ, version)
			} else {
				t.Errorf("%s was exported in %s and is missing: restore it, marked as deprecated if it has a successor", name, version)
			}
		}
	}
}

// commitFS returns the public packages as of a commit.
func commitFS(t *testing.T, root, commit string) fs.FS {
	t.Helper()
	needs.Require(t, needs.CheckHistory(commit))
	data, err := exec.Command("git", append([]string{"-C", root, "archive", "--format=zip", commit}, publicPackages...)...).Output()
	if err != nil {
		t.Fatalf("git archive %s: %v", commit, err)
	}
	archive, err := zip.NewReader(bytes.NewReader(data), int64(len(data)))
	if err != nil {
		t.Fatal(err)
	}
	return archive
}

// exportedNames returns the sorted names that the public packages export on any platform, such as "sheaf.Job.Name".
func exportedNames(t *testing.T, tree fs.FS) []string {
	t.Helper()
	var names []string
	var exportedTypes [][2]string // directory and name
	types := typeTable{}
	visit := func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.Name() == "testdata" || entry.Name() == "internal":
			return fs.SkipDir
		case !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go"):
			return nil
		}
		src, err := fs.ReadFile(tree, name)
		if err != nil {
			return err
		}
		file, err := parser.ParseFile(token.NewFileSet(), name, src, parser.SkipObjectResolution)
		if err != nil || file.Name.Name == "main" {
			return err
		}
		for _, typ := range types.add(path.Dir(name), file) {
			exportedTypes = append(exportedTypes, [2]string{path.Dir(name), typ})
		}
		for _, parts := range declaredNames(file) {
			if !slices.ContainsFunc(parts, func(part string) bool { return !token.IsExported(part) }) {
				names = append(names, path.Dir(name)+"."+strings.Join(parts, "."))
			}
		}
		return nil
	}
	for _, dir := range publicPackages {
		if err := fs.WalkDir(tree, dir, visit); err != nil {
			t.Fatal(err)
		}
	}
	for _, typ := range exportedTypes {
		if types.isComparable(path.Base(typ[0]), ast.NewIdent(typ[1])) {
			names = append(names, typ[0]+"."+typ[1]+comparableSuffix)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// declaredNames returns the package-level names of a file, and its fields and methods as pairs of type and member.
func declaredNames(file *ast.File) (names [][]string) {
	ast.Inspect(file, func(node ast.Node) bool {
		switch node := node.(type) {
		case *ast.File, *ast.GenDecl:
			return true
		case *ast.FuncDecl:
			if node.Recv == nil {
				names = append(names, []string{node.Name.Name})
			} else {
				names = append(names, []string{baseTypeName(node.Recv.List[0].Type), node.Name.Name})
			}
		case *ast.ValueSpec:
			for _, name := range node.Names {
				names = append(names, []string{name.Name})
			}
		case *ast.TypeSpec:
			names = append(names, []string{node.Name.Name})
			for _, member := range memberNames(node.Type) {
				names = append(names, []string{node.Name.Name, member})
			}
		}
		return false
	})
	return names
}

// memberNames returns the fields of a struct or the methods of an interface, including the names of embedded types.
func memberNames(typ ast.Expr) (names []string) {
	var members []*ast.Field
	switch typ := typ.(type) {
	case *ast.StructType:
		members = typ.Fields.List
	case *ast.InterfaceType:
		members = typ.Methods.List
	}
	for _, member := range members {
		if len(member.Names) == 0 {
			names = append(names, baseTypeName(member.Type))
		}
		for _, name := range member.Names {
			names = append(names, name.Name)
		}
	}
	return names
}

// baseTypeName returns the name of a type without its pointer, package and type parameters.
func baseTypeName(typ ast.Expr) string {
	switch typ := typ.(type) {
	case *ast.Ident:
		return typ.Name
	case *ast.SelectorExpr:
		return typ.Sel.Name
	case *ast.StarExpr:
		return baseTypeName(typ.X)
	case *ast.IndexExpr:
		return baseTypeName(typ.X)
	case *ast.IndexListExpr:
		return baseTypeName(typ.X)
	}
	return ""
}
