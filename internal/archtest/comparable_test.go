package archtest

import (
	"go/ast"
	"go/token"
	"path"
	"slices"
)

// comparableSuffix follows the name of a type in the lists of the public API if programs can compare it with ==, and use it as a map key.
const comparableSuffix = "=="

// comparablePackages are the other packages whose types count as comparable. Those of all others do not.
var comparablePackages = []string{"atomic", "context", "io", "sync", "time"}

// typeTable has the type declarations of the public packages, by package name and type name. A type may have one for each platform.
type typeTable map[[2]string][]ast.Expr

// add records the types of a file in a directory, and returns the names of the exported ones.
func (table typeTable) add(dir string, file *ast.File) (exported []string) {
	for _, decl := range file.Decls {
		if decl, ok := decl.(*ast.GenDecl); ok && decl.Tok == token.TYPE {
			for _, spec := range decl.Specs {
				spec := spec.(*ast.TypeSpec)
				key := [2]string{path.Base(dir), spec.Name.Name}
				if table[key] = append(table[key], spec.Type); spec.Name.IsExported() {
					exported = append(exported, spec.Name.Name)
				}
			}
		}
	}
	return exported
}

// isComparable reports whether a type, as written in a package, is comparable.
func (table typeTable) isComparable(pkg string, typ ast.Expr) bool {
	switch typ := typ.(type) {
	case *ast.Ident: // predeclared types are not in the table, and all are comparable
		return !slices.ContainsFunc(table[[2]string{pkg, typ.Name}], func(t ast.Expr) bool { return !table.isComparable(pkg, t) })
	case *ast.SelectorExpr:
		other := baseTypeName(typ.X)
		return slices.Contains(comparablePackages, other) ||
			table[[2]string{other, typ.Sel.Name}] != nil && table.isComparable(other, typ.Sel)
	case *ast.StructType:
		return !slices.ContainsFunc(typ.Fields.List, func(f *ast.Field) bool { return !table.isComparable(pkg, f.Type) })
	case *ast.ArrayType:
		return typ.Len != nil && table.isComparable(pkg, typ.Elt)
	case *ast.IndexExpr:
		return table.isComparable(pkg, typ.X) && table.isComparable(pkg, typ.Index)
	case *ast.StarExpr, *ast.ChanType, *ast.InterfaceType:
		return true
	}
	return false
}
