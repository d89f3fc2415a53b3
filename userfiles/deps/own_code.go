package deps

import (
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf/lazy"
	"github.com/sheaf-run/agent/sheaf/subpath"
	"github.com/sheaf-run/agent/userfiles/scriptscan"
)

// runsItem matches a command that executes the scripts among its items, and does not just count or format them.
var runsItem = lazy.Regexp(`\b((ba|da|k|z)?sh|python[\d.]*|Rscript|node|perl|ruby|julia|php|lua|source|cd)(\s+-\S+)*\s+["']?\{|\bmake\b`)

// ownCode finds the user's scripts and Makefiles among the files of traces. It reads each once.
type ownCode struct {
	own       *OwnFiles // nil if traces have none
	inline    []*scriptscan.Script
	runsItems bool
	byFile    map[string]*scriptscan.Script
	bySet     map[SetID][]Access
}

func newOwnCode(scope *Scope, inline []*scriptscan.Script) *ownCode {
	c := &ownCode{inline: inline, byFile: map[string]*scriptscan.Script{}, bySet: map[SetID][]Access{}}
	if scope != nil {
		c.own = NewOwnFiles(scope)
	}
	c.runsItems = slices.ContainsFunc(inline, func(s *scriptscan.Script) bool { return runsItem.MatchString(s.Text) })
	return c
}

// scripts returns the code of a task. items are its files, in the form of [Access.Path].
func (c *ownCode) scripts(t *Trace, sets Sets, items []string) []*scriptscan.Script {
	found := c.filter(t.Accesses)
	for _, id := range t.Shared {
		if _, known := c.bySet[id]; !known && sets[id] != nil {
			c.bySet[id] = c.filter(sets[id])
		}
		found = append(found, c.bySet[id]...)
	}
	scripts := slices.Clone(c.inline)
	for _, a := range found {
		isItem := slices.ContainsFunc(items, func(item string) bool { return subpath.Within(a.Path, item) })
		isData := isItem && a.Use&Executed == 0 && !c.runsItems
		if script := c.script(a.Path); script != nil && !isData {
			scripts = append(scripts, script)
		}
	}
	return scripts
}

func (c *ownCode) filter(list []Access) (code []Access) {
	for _, a := range list {
		mayBeCode := a.Use&Executed != 0 || path.Ext(a.Path) == "" || scriptscan.HasCodeExt(a.Path)
		if c.own != nil && a.IsRead() && mayBeCode && c.script(a.Path) != nil {
			code = append(code, a)
		}
	}
	return code
}

// script returns nil unless a path is own code.
func (c *ownCode) script(name string) *scriptscan.Script {
	script, known := c.byFile[name]
	if !known {
		script = scriptscan.NewScript(name, c.read(name))
		if len(c.byFile) == maxCachedStamps {
			clear(c.byFile)
		}
		c.byFile[name] = script
	}
	return script
}

// read returns the content of an own file that is as small as a script, or "".
func (c *ownCode) read(name string) string {
	if c.own == nil || !c.own.Has(name) {
		return ""
	}
	absolute, _ := c.own.scope.locate(name)
	return scriptscan.ReadText(absolute)
}

// isSetByFile reports whether a task has read a file that assigns a variable, as a script may source one of any name.
func (c *ownCode) isSetByFile(t *Trace, sets Sets, variable string) bool {
	for a := range t.All(sets) {
		if !a.IsRead() || c.script(a.Path) != nil {
			continue
		}
		if strings.Contains("\n"+strings.ReplaceAll(c.read(a.Path), "export ", ""), "\n"+variable+"=") {
			return true
		}
	}
	return false
}
