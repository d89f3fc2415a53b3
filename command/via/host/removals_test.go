package host

import (
	"maps"
	"os"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/command/via/mirror"
)

// TestRemovalsNeedEvidence: all three recorded files are missing on the host. The user's copies may go only if a run has removed them.
func TestRemovalsNeedEvidence(t *testing.T) {
	file := mirror.Stat{Kind: mirror.File, Size: 1}
	for name, c := range map[string]struct {
		log             string
		run             Run
		command         Command
		atEnd           mirror.Listing
		isPart          bool
		removed, pruned []string
	}{
		"a purge":            {log: "c\x00", run: Run{End: &End{}}, atEnd: mirror.Listing{"other": file}},
		"a file":             {log: "ra\x00c\x00", run: Run{End: &End{}}, removed: []string{"a"}},
		"a directory":        {log: "rdir\x00c\x00", run: Run{End: &End{}}, removed: []string{"dir/b"}},
		"-prune":             {log: "pa\x00c\x00", run: Run{End: &End{}}, removed: []string{"a"}, pruned: []string{"a"}},
		"-prune, few items":  {log: "pa\x00c\x00", run: Run{End: &End{}}, command: Command{LacksItems: true}, removed: []string{"a"}},
		"a run under way":    {log: "ra\x00"},
		"a settled run":      {log: "ra\x00c\x00", run: Run{End: &End{}, IsSettled: true}},
		"a partial listing":  {log: "ra\x00c\x00", run: Run{End: &End{}}, isPart: true},
		"a lost run":         {run: Run{End: &End{IsLost: true}}, atEnd: mirror.Listing{"a": file}},
		"no log, no listing": {run: Run{End: &End{}}},
		"no log, but listings": {run: Run{End: &End{}}, command: Command{Absent: []string{"dir/b"}}, atEnd: mirror.Listing{"a": file},
			removed: []string{"dirty"}},
	} {
		t.Run(name, func(t *testing.T) {
			s := server{state: t.TempDir(), queries: t.TempDir()}
			c.run.ID = "1"
			r := s.find(c.run.ID)
			check(t, os.MkdirAll(string(r), 0o700))
			check(t, r.write(commandFile, storedCommand{Command: c.command}))
			check(t, os.WriteFile(r.path(removalsFile), []byte(c.log), 0o600))
			if c.atEnd != nil {
				check(t, r.write(listingFile, c.atEnd))
			}
			manifest := mirror.Manifest{"a": {There: file}, "dir/b": {There: file}, "dirty": {There: file}}
			got := s.findRemovals(&Snapshot{Runs: []Run{c.run}, Manifest: manifest}, !c.isPart)
			if !slices.Equal(members(got.Removed), c.removed) || !slices.Equal(members(got.Pruned), c.pruned) {
				t.Errorf("got %+v, want %q removed and %q pruned", got, c.removed, c.pruned)
			}
		})
	}
}

func members(set map[string]bool) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(set)), func(p string) bool { return !set[p] })
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
