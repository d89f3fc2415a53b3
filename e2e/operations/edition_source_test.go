package operations

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"os/exec"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// checkOut unpacks a commit, and returns the directory that this package has in it.
func checkOut(t *testing.T, commit string) string {
	t.Helper()
	dir := harness.TempDir(t)
	archive := filepath.Join(dir, "commit.tar")
	for _, args := range [][]string{{"git", "-C", "../..", "archive", "-o", archive, commit}, {"tar", "-xf", archive, "-C", dir}} {
		if out, err := exec.CommandContext(t.Context(), args[0], args[1:]...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v\n%s", args, err, out)
		}
	}
	return filepath.Join(dir, "e2e", "operations")
}

// readEdition reads the setups, builds and copies from the source of this package in a directory. So a release's pages keep their
// environment, whatever becomes of today's.
func readEdition(t *testing.T, dir string) edition {
	t.Helper()
	d := readDeclarations(t, dir)
	e := edition{dir: dir, setups: map[string]pageSetup{}, builds: map[string]program{}, copies: d.stringMap(d["copies"])}
	for path, value := range d.entries(d["builds"]) {
		fields := d.strings(value)
		e.builds[path] = program{fields[0], fields[1], fields[2]}
	}
	for _, value := range d {
		if literal, ok := value.(*ast.CompositeLit); ok && types.ExprString(literal.Type) == "map[string]pageSetup" {
			for page, setup := range d.entries(literal) {
				e.setups[page] = d.setup(t, setup)
			}
		}
	}
	return e
}

// declarations has the values of a package's constants and variables, and the bodies of its functions, by name.
type declarations map[string]ast.Node

func readDeclarations(t *testing.T, dir string) declarations {
	t.Helper()
	d := declarations{}
	files, _ := filepath.Glob(filepath.Join(dir, "*_test.go")) // the pattern is valid
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.FuncDecl:
				if n.Recv == nil {
					d[n.Name.Name] = n.Body
				}
				return false
			case *ast.ValueSpec:
				for i, value := range n.Values {
					d[n.Names[i].Name] = value
				}
				return false
			}
			return true
		})
	}
	return d
}

// strings returns the string constants of an expression in order. It follows names and concatenates sums.
func (d declarations) strings(expr ast.Node) (found []string) {
	ast.Inspect(expr, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.BasicLit:
			if value, err := strconv.Unquote(n.Value); err == nil { // otherwise it is a number
				found = append(found, value)
			}
		case *ast.BinaryExpr:
			found = append(found, strings.Join(append(d.strings(n.X), d.strings(n.Y)...), ""))
			return false
		case *ast.SelectorExpr:
			return false
		case *ast.Ident:
			if value := d[n.Name]; value != nil {
				found = append(found, d.strings(value)...)
			}
		}
		return true
	})
	return found
}

// entries returns the elements of a map's literal by their keys.
func (d declarations) entries(literal ast.Node) map[string]ast.Node {
	entries := map[string]ast.Node{}
	for _, element := range literal.(*ast.CompositeLit).Elts {
		pair := element.(*ast.KeyValueExpr)
		entries[d.strings(pair.Key)[0]] = pair.Value
	}
	return entries
}

func (d declarations) stringMap(literal ast.Node) map[string]string {
	values := map[string]string{}
	for key, value := range d.entries(literal) {
		values[key] = d.strings(value)[0]
	}
	return values
}

// setup returns the value of a pageSetup's literal.
func (d declarations) setup(t *testing.T, literal ast.Node) (s pageSetup) {
	t.Helper()
	for _, element := range literal.(*ast.CompositeLit).Elts {
		field := element.(*ast.KeyValueExpr)
		values := d.strings(field.Value)
		switch name := types.ExprString(field.Key); name {
		case "agent":
			s.agent = values[0]
		case "example":
			s.example = types.ExprString(field.Value) == "true"
		case "before":
			s.before = d.stringMap(field.Value)
		case "after":
			s.after = d.stringMap(field.Value)
		case "waits":
			s.waits = d.stringMap(field.Value)
		case "swap":
			s.swap = [2]string(values)
		case "lookup":
			s.lookup = [2]string(values)
		case "varying":
			s.varying = values
		case "skipped":
			s.skipped = values[0]
		default:
			t.Fatalf("got the field %q in a pageSetup, want one that declarations.setup reads", name)
		}
	}
	return s
}

// TestSetupsAreLiterals: when this tree has become the last release, its setups can be read from its source.
func TestSetupsAreLiterals(t *testing.T) {
	if got := readEdition(t, current.dir); !reflect.DeepEqual(got, current) {
		t.Errorf("got\n%+v\nfrom the source, want\n%+v", got, current)
	}
}
