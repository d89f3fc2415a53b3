package archtest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// bannedNames say nothing about a value.
var bannedNames = []string{"is", "of", "most", "least", "was", "said", "told", "asked", "wrong"}

// bannedWords maps words within identifiers to the standard term that engineers search for.
var bannedWords = map[string]string{
	"refuse": "reject", "refusal": "rejection", "mistake": "error", "patience": "timeout", "told": "reported",
	"pulse": "heartbeat", "lacking": "missing", "harvest": "collect", "stranger": "foreign", "crowded": "disk pressure",
	"founding": "bootstrap", "poke": "notify", "hopeless": "failing", "blame": "node health",
}

var word = regexp.MustCompile(`[A-Z]?[a-z]+`)

// TestBannedIdentifiers checks the names that the code declares. Exported names of the public packages and of protocols
// are exempt, because other programs use them.
func TestBannedIdentifiers(t *testing.T) {
	root, files := tracked(t)
	for _, name := range files {
		if !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, ".pb.go") {
			continue
		}
		fset := token.NewFileSet()
		file, err := parser.ParseFile(fset, filepath.Join(root, name), nil, parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		top, _, _ := strings.Cut(name, "/")
		public := slices.Contains([]string{"api", "sheaf", "jobspec", "drivers"}, top) && !strings.HasSuffix(name, "_test.go")
		ast.Inspect(file, func(n ast.Node) bool {
			for _, id := range declaredBy(n) {
				if public && id.IsExported() {
					continue
				}
				if slices.Contains(bannedNames, id.Name) {
					t.Errorf("%s:%d: got the name %q, want a noun", name, fset.Position(id.Pos()).Line, id.Name)
				}
				for _, w := range word.FindAllString(id.Name, -1) {
					if term, ok := bannedWords[strings.TrimSuffix(strings.ToLower(w), "s")]; ok {
						t.Errorf("%s:%d: got %q in %s, want %q", name, fset.Position(id.Pos()).Line, w, id.Name, term)
					}
				}
			}
			return true
		})
	}
}

// declaredBy returns the identifiers that a node declares.
func declaredBy(n ast.Node) (ids []*ast.Ident) {
	var defined []ast.Expr
	switch n := n.(type) {
	case *ast.FuncDecl:
		return []*ast.Ident{n.Name}
	case *ast.TypeSpec:
		return []*ast.Ident{n.Name}
	case *ast.ValueSpec:
		return n.Names
	case *ast.Field:
		return n.Names
	case *ast.RangeStmt:
		defined = []ast.Expr{n.Key, n.Value}
	case *ast.AssignStmt:
		if n.Tok == token.DEFINE {
			defined = n.Lhs
		}
	}
	for _, e := range defined {
		if id, ok := e.(*ast.Ident); ok {
			ids = append(ids, id)
		}
	}
	return ids
}
