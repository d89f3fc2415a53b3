package split

import (
	"context"
	"io"

	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/internal/dbfile"
	"github.com/sheaf-run/agent/sheaf"
)

// checkJournals returns yield with a check that no database goes to a task while its journal goes to none. The task would miss committed
// rows. reads reports whether any task gets a file. Only listed journals cost a request.
func checkJournals(ctx context.Context, tree *source.Tree, reads func(path string) bool,
	yield func([]sheaf.Entry) error) func([]sheaf.Entry) error {
	open := func(path string) (io.ReadCloser, error) { return tree.Open(ctx, path, "") }
	return func(entries []sheaf.Entry) error {
		for i := range entries {
			e := &entries[i]
			database := sheaf.JournalOf(e.Path)
			if database != "" && e.Size > 0 && reads(database) && !reads(e.Path) && dbfile.IsNeeded(open, e.Path) {
				return dbfile.SeparatedError(e.Path, "give both to one task, with group_by or files")
			}
		}
		return yield(entries)
	}
}
