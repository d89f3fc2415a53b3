package returned

import (
	"maps"
	"os"
	"slices"

	"github.com/sheaf-run/agent/internal/phrase"
)

// maxKept bounds the paths of AddKept.
const maxKept = 10_000

// Notes collects the changes of tasks that have not come back as they were.
type Notes struct {
	// HardLinks and Special have the hard links, and the FIFOs and sockets, that tasks have made.
	HardLinks, Special phrase.Examples

	dropped, merged, unseen, rewritten, restored, unlinked phrase.Examples
	kept                                                   map[string]bool
}

// AddKept notes a file or an empty directory that a worker has created at its start.
func (n *Notes) AddKept(p string) {
	if len(n.kept) < maxKept {
		n.kept[p] = true
	}
}

// Warnings describes the files that were not moved into place although their partitions have succeeded, or that were replaced unseen.
func (r *Receiver) Warnings() []string {
	n := &r.Notes
	list := n.merged.AppendTo(r.files.Report(), "several tasks returned the same content for %s, and you have it once\n"+
		"no task sees what another one appends: "+phrase.RemedyPrintOrWrite+" for each item")
	list = n.unseen.AppendTo(list, "tasks did not see %s, and returned the content that you already have\n"+
		"if they append to these files, send them with -with PATH")
	list = n.rewritten.AppendTo(list, "tasks did not see their earlier results, and wrote them anew: %s; to continue, add -with PATH")
	list = n.unlinked.AppendTo(list, "tasks wrote to files with hard links, whose other names keep the old content: %s")
	list = n.HardLinks.AppendTo(list, "hard links that tasks made come back as separate files: %s")
	list = n.restored.AppendTo(list, "tasks returned files that you have deleted or renamed since the submission: %s")
	list = n.Special.AppendTo(list, "sockets and pipes that tasks created do not come back: %s")
	list = n.dropped.AppendTo(list, "what tasks wrote to %s did not come back, because they did not see these directories")
	var kept phrase.Examples
	for _, p := range slices.Sorted(maps.Keys(n.kept)) {
		if info, err := os.Stat(r.tree.Local(p)); err != nil || !info.IsDir() { // another task may have returned files there
			kept.Add(p)
		}
	}
	return kept.AppendTo(list, "what a worker wrote before it was ready does not come back, such as %s\n"+
		phrase.RemedyWriteToOut)
}
