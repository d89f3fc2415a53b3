package scriptscan

import (
	"path"
	"strings"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// maxPackageDepth bounds the packages above a module, since the length of their paths is quadratic in it.
const maxPackageDepth = 32

// importPattern matches "import a.b, c as d" and "from ..a import b, c", also with the names in parentheses.
const importPattern = `(?:from\b\s*([\w.]+)\s*)?\bimport\b\s*(\((?:[^)#]|#.*)*\)|[\w.,* \t]+)`

var (
	importMention = lazy.Regexp(`\b` + importPattern)
	moduleName    = lazy.Regexp(`[\w.]+`)
	// dynamicImport matches import_module("a.b") and __import__("a").
	dynamicImport = lazy.Regexp(`(?:import_module|__import__)\(\s*["']([\w.]+)["']`)
	// exportList matches the names in __all__, which "from a import *" imports from the directory of package a.
	exportList = lazy.Regexp(`__all__\s*\+?=\s*[\[(]((?:[^\])#]|#.*)*)`)
	// logicalLines removes what Python ignores: a byte order mark, and line ends after a backslash.
	logicalLines = strings.NewReplacer("\ufeff", "", "\\\n", " ", "\\\r\n", " ")
)

// Import is a name that may be a Python module.
type Import struct {
	Level  int    // the number of dots before a relative name
	Module string // as in a.b
}

// MentionedImports returns what Python code may import. It also finds statements within a line, as in a comment.
func MentionedImports(text string) (imports []Import) {
	add := func(level int, module string) {
		module = strings.Trim(module, ".")
		if module != "" {
			imports = append(imports, Import{level, module})
		}
	}
	for _, m := range importMention.FindAllStringSubmatch(logicalLines.Replace(text), -1) {
		level := len(m[1]) - len(strings.TrimLeft(m[1], "."))
		for _, name := range moduleName.FindAllString(m[2], -1) {
			add(level, m[1]+"."+name)
		}
		add(level, m[1]) // from a import *
	}
	for _, m := range dynamicImport.FindAllStringSubmatch(text, -1) {
		add(0, m[1])
	}
	for _, m := range exportList.FindAllStringSubmatch(text, -1) {
		for _, name := range moduleName.FindAllString(m[1], -1) {
			add(1, name)
		}
	}
	return imports
}

// Roots returns the directories in which Python looks for a module that a script in dir imports.
func (i Import) Roots(dir string, searchPath ...string) []string {
	if i.Level == 0 {
		return searchPath
	}
	return []string{path.Join(dir, strings.Repeat("../", i.Level-1))}
}

// Files returns the files that the module and the packages above it may have below its Roots.
func (i Import) Files(dir string, searchPath ...string) (files []string) {
	for _, p := range i.Roots(dir, searchPath...) {
		for _, name := range strings.SplitN(i.Module, ".", maxPackageDepth) {
			p = path.Join(p, name)
			files = append(files, ModuleFiles(p)...)
		}
	}
	return files
}

// ModuleFiles returns the files that the module or package at a path may have.
func ModuleFiles(p string) []string {
	return []string{p + ".py", p + "/__init__.py", p + "/__main__.py"}
}
