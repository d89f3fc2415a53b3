package shard

import (
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf/glob"
	"github.com/sheaf-run/agent/sheaf/toolpath"
)

// compileWithHidden gives a rule the twin that shows what its wildcards skip.
func (r *Rule) compileWithHidden(match string) {
	if r.dots != glob.SkipDotfiles || r.confirmsSkipping {
		return
	}
	twin := &Rule{inputs: r.inputs, dots: glob.MatchDotfiles, field: r.field, onlyInput: r.onlyInput}
	if twin.setGlob(r.base, r.globText, match) == nil {
		r.withHidden = twin
	}
}

// SkipsAsHidden reports whether an absolute path is left out only because its name begins with a dot, and the user should know. Nobody
// means the directories of version control or of a virtualenv.
func (r *Rule) SkipsAsHidden(file string, isDir bool) bool {
	if r.combination != nil {
		return slices.ContainsFunc(r.combination.leaves, func(o *selector) bool { return o.rule.SkipsAsHidden(file, isDir) })
	}
	if r.withHidden == nil || !strings.Contains(file, "/.") {
		return false
	}
	switch name := path.Base(file); {
	case name[0] != '.', toolpath.VersionControl.Has(name), name == ".venv":
		return false
	case isDir:
		return r.withHidden.Descend(file) && !r.Descend(file)
	}
	return r.withHidden.Reads(file) && !r.Reads(file)
}
