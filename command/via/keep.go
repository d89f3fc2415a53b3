package via

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/via/host"
	"github.com/sheaf-run/agent/command/via/mirror"
	"github.com/sheaf-run/agent/userfiles/move"
)

// mustKeep reports whether an action would take away a file here that may be the last copy, because the host no longer has it at its path.
// A file that a task has overwritten is not such a one.
func mustKeep(a mirror.Action, r host.Removals) bool {
	_, isDisplaced := r.Displaced[a.Path]
	switch a.Op {
	case mirror.RemoveHere:
		return a.Here.Kind != mirror.Dir && (isDisplaced || !r.Pruned[a.Path])
	case mirror.Fetch:
		return a.Here.Kind == mirror.File && (isDisplaced || a.There.Kind != mirror.File)
	default:
		return false
	}
}

// keeper moves such files aside.
type keeper struct {
	removals host.Removals
	dirs     map[string]*move.Aside // by the Out of a run, or "" for the working directory
}

// keptLast orders a plan so that what the host has set aside arrives before the outputs that have displaced it. Those then need no
// second copy.
func (k *keeper) keptLast(plan []mirror.Action) []mirror.Action {
	isLate := func(a mirror.Action) bool { return hasContent(a) && mustKeep(a, k.removals) }
	late := filter(plan, isLate)
	return append(slices.DeleteFunc(plan, isLate), late...)
}

// keep moves the file of an action aside: a displaced output within its -o, like the host does, and others in the working directory.
func (k *keeper) keep(a mirror.Action) error {
	out := k.removals.Displaced[a.Path]
	name, isInOut := strings.CutPrefix(a.Path, out)
	if !isInOut || !strings.HasSuffix(out, "/") {
		out, name = "", a.Path
	}
	if k.dirs[out] == nil {
		k.dirs[out] = move.NewAside(cmp.Or(out, "."), move.Removed)
	}
	if err := k.dirs[out].Move(a.Path, name); err != nil {
		return &mirror.PathError{Path: a.Path, Reason: err.Error()}
	}
	return nil
}

func (k *keeper) report() (warnings []string) {
	for _, out := range slices.Sorted(maps.Keys(k.dirs)) {
		warnings = append(warnings, k.dirs[out].Report()...)
	}
	return warnings
}
