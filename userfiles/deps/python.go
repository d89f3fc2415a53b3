package deps

import (
	"cmp"
	"path"
	"strings"

	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

// Python finds a module by listing the directories of its search path, so a trace does not show which modules it has looked for in vain.
// The user's own code does.

// extensionGlob matches a glob for an extension, as in glob("*.tsv").
var extensionGlob = lazy.Regexp(`\*(\.\w+)+`)

// wish is a kind of file that Python code asks for: a module, or an extension.
type wish struct {
	name   string // without a dot for a module
	parent string // the package that has the module, or "" if any directory may
}

// wishesFor returns the wishes that a path would fulfil. A directory may be a package.
func wishesFor(name string) (list []wish) {
	ext := path.Ext(name)
	if ext != "" {
		list = append(list, wish{name: ext})
	}
	if ext == "" || IsModule(name) {
		list = append(list, wish{name: Stem(name)}, wish{Stem(name), path.Base(path.Dir(name))})
	}
	return list
}

func parseWishes(code string) (list []wish) {
	for _, glob := range extensionGlob.FindAllString(code, -1) {
		list = append(list, wish{name: path.Ext(glob)})
	}
	for _, i := range scriptscan.MentionedImports(code) {
		parent := ""
		for name := range strings.SplitSeq(i.Module, ".") {
			list, parent = append(list, wish{name, parent}), name
		}
	}
	return list
}

// PythonCode finds what the own Python files of tasks ask for. It reads the files that their traces share once.
type PythonCode struct {
	own    *OwnFiles
	inline []wish
	byFile map[string][]wish
	bySet  map[SetID][]wish
}

// NewPythonCode returns the code of tasks. inline has further texts that may be code of all of them, such as their command line.
func NewPythonCode(scope *Scope, inline []string) *PythonCode {
	return &PythonCode{own: NewOwnFiles(scope), inline: parseWishes(strings.Join(inline, "\n")),
		byFile: map[string][]wish{}, bySet: map[SetID][]wish{}}
}

// wanted has paths by the wishes that they fulfil.
type wanted map[wish]string

func (w wanted) add(name string) {
	for _, key := range wishesFor(name) {
		w[key] = cmp.Or(w[key], name)
	}
}

// find returns one of some paths that the code of a task asks for, or "". items are files that its trace lacks.
func (p *PythonCode) find(paths wanted, t *Trace, sets Sets, items []string) string {
	if len(paths) == 0 {
		return ""
	}
	lists := [][]wish{p.inline, p.ofAccesses(t.Accesses)}
	for _, item := range items {
		lists = append(lists, p.ofFile(item))
	}
	for _, id := range t.Shared {
		if _, known := p.bySet[id]; !known {
			p.bySet[id] = p.ofAccesses(sets[id])
		}
		lists = append(lists, p.bySet[id])
	}
	for _, list := range lists {
		for _, key := range list {
			if name := paths[key]; name != "" {
				return name
			}
		}
	}
	return ""
}

func (p *PythonCode) ofAccesses(list []Access) (wishes []wish) {
	for _, a := range list {
		if a.IsRead() && (path.Ext(a.Path) != "" || a.Use&Executed != 0) {
			wishes = append(wishes, p.ofFile(a.Path)...)
		}
	}
	return wishes
}

// ofFile returns the wishes of a module, or of a script without an extension.
func (p *PythonCode) ofFile(name string) []wish {
	ext := path.Ext(name)
	wishes, known := p.byFile[name]
	if known || ext != ".py" && ext != "" {
		return wishes
	}
	if p.own.Has(name) {
		absolute, _ := p.own.scope.locate(name)
		code := scriptscan.ReadText(absolute)
		if first, _, _ := strings.Cut(code, "\n"); ext != "" || strings.HasPrefix(first, "#!") && strings.Contains(first, "python") {
			wishes = parseWishes(code)
		}
	}
	if len(p.byFile) == maxCachedStamps {
		clear(p.byFile)
	}
	p.byFile[name] = wishes
	return wishes
}
