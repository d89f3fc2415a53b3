package host

import (
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/command/via/mirror"
	"github.com/sheaf-run/agent/userfiles/removals"
)

// findRemovals reads what the runs that are not settled have logged. isWhole says that the snapshot lists the whole mirror; otherwise
// nothing counts as removed.
func (s server) findRemovals(now *Snapshot, isWhole bool) Removals {
	var absent []string
	for p, r := range now.Manifest {
		if isWhole && r.There.Kind != mirror.Absent && now.Listing[p].Kind == mirror.Absent {
			absent = append(absent, p)
		}
	}
	found := Removals{Removed: map[string]bool{}, Pruned: map[string]bool{}, Displaced: map[string]string{}}
	for _, run := range now.Runs {
		if run.IsSettled {
			continue
		}
		r := s.find(run.ID)
		evidence := removals.Read(r.path(removalsFile))
		for _, p := range evidence.Paths[removals.Displaced] {
			found.Displaced[p] = run.Out
		}
		found.addOverwritten(now, run.Out)
		if run.End == nil || len(absent) == 0 {
			continue
		}
		var c storedCommand
		if r.read(commandFile, &c) != nil {
			continue
		}
		found.addLogged(absent, evidence, !c.LacksItems)
		if !evidence.IsComplete && !run.End.IsLost {
			for _, p := range r.vanishedDuring(absent, toSet(c.Absent)) {
				found.Removed[p] = true
			}
		}
	}
	return found
}

// addOverwritten adds the files in the -o of a run that came from the user's machine, and have changed since. Only the state of that
// machine knows whether they were only copies, or edited.
func (r Removals) addOverwritten(now *Snapshot, out string) {
	if out == "" {
		return
	}
	for p, record := range now.Manifest {
		if there := now.Listing[p]; strings.HasPrefix(p, out) && !record.Fetched && there.Kind == mirror.File && there != record.There {
			r.Displaced[p] = out
		}
	}
}

// addLogged adds the absent paths that a run has logged, themselves or with a directory above them.
func (r Removals) addLogged(absent []string, evidence removals.Evidence, mayDelete bool) {
	removed, pruned := toSet(evidence.Paths[removals.Removed]), toSet(evidence.Paths[removals.Pruned])
	for _, p := range absent {
		if pruned[p] {
			r.Removed[p], r.Pruned[p] = true, mayDelete
		}
		for above := p; above != path.Dir(above); above = path.Dir(above) {
			if removed[above] {
				r.Removed[p] = true
			}
		}
	}
}

// vanishedDuring returns those of some absent paths that the mirror had at the start of the record's command, and lacked at its end. The
// command has removed them, or a purge has.
func (r record) vanishedDuring(absent []string, wasAbsent map[string]bool) []string {
	var atEnd mirror.Listing
	if r.read(listingFile, &atEnd) != nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(absent), func(p string) bool {
		return wasAbsent[p] || atEnd[p].Kind != mirror.Absent || atEnd.Hides(p)
	})
}

func toSet(paths []string) map[string]bool {
	set := make(map[string]bool, len(paths))
	for _, p := range paths {
		set[p] = true
	}
	return set
}
