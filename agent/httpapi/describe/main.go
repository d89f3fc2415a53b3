// Command describe extracts the descriptions and enumerations of the OpenAPI document from Go source.
//
// Usage: describe FILE DIR... It writes a JSON object with the keys "package.Type" and "package.Type.Field". The description of each
// is its comment, with JSON names and values in place of Go identifiers. The values of a string type are its constants. A field's are
// those that its comment begins with, as in `// MergeUnion, MergeConcat or "none"; any text`.
package main

import (
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"log"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

type description struct {
	Text string   `json:"text,omitempty"`
	Enum []string `json:"enum,omitempty"`
}

// source is the declarations of some packages, by qualified name.
type source struct {
	types    map[string]*ast.TypeSpec
	literals map[string]string   // of constants, as in Go
	values   map[string][]string // of the constants of each type
}

func main() {
	if err := run(os.Args[1], os.Args[2:]); err != nil {
		log.Fatal(err)
	}
}

func run(out string, dirs []string) error {
	src := source{map[string]*ast.TypeSpec{}, map[string]string{}, map[string][]string{}}
	for _, dir := range dirs {
		names, _ := filepath.Glob(filepath.Join(dir, "*.go")) // the pattern is valid
		for _, name := range names {
			if strings.HasSuffix(name, "_test.go") {
				continue
			}
			file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
			if err != nil {
				return err
			}
			src.add(file)
		}
	}
	all := map[string]description{}
	for name, spec := range src.types {
		src.describe(all, name, spec)
	}
	var lines []string // one for each entry, so that changes merge
	for _, name := range slices.Sorted(maps.Keys(all)) {
		entry, _ := json.Marshal(all[name]) // has only strings
		lines = append(lines, fmt.Sprintf("%q: %s", name, entry))
	}
	return os.WriteFile(out, []byte("{\n"+strings.Join(lines, ",\n")+"\n}\n"), 0o644)
}

func (s source) add(file *ast.File) {
	prefix := file.Name.Name + "."
	for _, d := range file.Decls {
		decl, ok := d.(*ast.GenDecl)
		if !ok || decl.Tok == token.VAR {
			continue
		}
		for _, spec := range decl.Specs {
			switch spec := spec.(type) {
			case *ast.TypeSpec:
				if spec.Doc == nil {
					spec.Doc = decl.Doc
				}
				s.types[prefix+spec.Name.Name] = spec
			case *ast.ValueSpec:
				s.addConstants(prefix, spec)
			}
		}
	}
}

func (s source) addConstants(prefix string, spec *ast.ValueSpec) {
	for i, value := range spec.Values {
		literal, ok := value.(*ast.BasicLit)
		if !ok {
			continue
		}
		s.literals[prefix+spec.Names[i].Name] = literal.Value
		if typ, ok := spec.Type.(*ast.Ident); ok && literal.Kind == token.STRING {
			text, _ := strconv.Unquote(literal.Value) // it was parsed
			s.values[prefix+typ.Name] = append(s.values[prefix+typ.Name], text)
		}
	}
}

var (
	identifier = lazy.Regexp(`\[?\b(?:nil|(?:sheaf\.)?[A-Z]\w*(?:\.[A-Z]\w*)?)\b]?`)
	valueList  = lazy.Regexp(`^("[^" ]*"(?:, "[^" ]*")* or "[^" ]*")(?:$|[;:])`)
	quoted     = lazy.Regexp(`"([^"]*)"`)
)

// describe adds a type that has constants or JSON fields, and those fields.
func (s source) describe(all map[string]description, name string, spec *ast.TypeSpec) {
	pkg, _, _ := strings.Cut(name, ".")
	keys, comments := map[string]string{}, map[string]string{}
	if st, ok := spec.Type.(*ast.StructType); ok {
		for _, f := range st.Fields.List {
			if f.Tag == nil || len(f.Names) == 0 {
				continue
			}
			key, _, _ := strings.Cut(reflect.StructTag(strings.Trim(f.Tag.Value, "`")).Get("json"), ",")
			if key == "" || key == "-" {
				continue
			}
			keys[f.Names[0].Name] = key
			if f.Comment != nil {
				comments[f.Names[0].Name] = f.Comment.Text()
			} else if f.Doc != nil {
				comments[f.Names[0].Name] = f.Doc.Text()
			}
		}
	}
	if len(keys) > 0 || len(s.values[name]) > 0 {
		summary, _, _ := strings.Cut(spec.Doc.Text(), "\n\n")
		all[name] = description{s.translate(pkg, summary, keys), s.values[name]}
	}
	for field, comment := range comments {
		d := description{Text: s.translate(pkg, comment, keys)}
		if list := valueList.FindStringSubmatch(d.Text); list != nil {
			for _, value := range quoted.FindAllStringSubmatch(list[1], -1) {
				d.Enum = append(d.Enum, value[1])
			}
		}
		all[name+"."+field] = d
	}
}

// translate returns a comment as one line, with the JSON keys of fields and the values of constants.
func (s source) translate(pkg, comment string, keys map[string]string) string {
	return identifier.ReplaceAllStringFunc(strings.Join(strings.Fields(comment), " "), func(word string) string {
		name := strings.Trim(word, "[]")
		switch {
		case name == "nil":
			return "absent"
		case keys[name] != "" && name != strings.ToUpper(name): // ID and URL are words, too
			return "`" + keys[name] + "`"
		case s.literals[name] != "":
			return s.literals[name]
		case s.literals[pkg+"."+name] != "" && name[1:] != strings.ToLower(name[1:]): // so are Conflict and Invalid
			return s.literals[pkg+"."+name]
		}
		return word
	})
}
