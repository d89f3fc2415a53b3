package project

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/ignore"
)

const (
	// maxBytes and maxFiles limit a project that the user has not named. A larger directory is rarely all code.
	maxBytes, maxFiles = 100 << 20, 10_000
	// maxCountedFiles limits the search for the largest entries, so that a command in a home directory fails quickly.
	maxCountedFiles = 10 * maxFiles
)

// AddProject adds a directory without what its ignore files exclude, and without what tasks do not need. If limited, a large one is an
// error.
func (b *Builder) AddProject(dir string, limited bool) error {
	p, err := b.reach(dir)
	if err != nil {
		return err
	}
	p = b.follow(p, false)
	if LevelsUp(p) > 0 {
		b.tree.outside[p] = true
	}
	w := walker{builder: b, tree: b.tree, root: p, layer: Private}
	if w.rules, err = ignore.NewRules(b.tree.Local(p), limited); err != nil {
		return sendError(p, err)
	}
	b.tree.rules = append(b.tree.rules, w.rules)
	if ignore.HasMarker(w.rules.Top, ".git") {
		w.repositories = []string{p}
	}
	if err = w.walk(); err == nil {
		err = w.addTracked()
	}
	incomplete := errors.Is(err, errTooMany)
	if limited && (err == nil || incomplete) {
		err = w.checkSize(incomplete)
	}
	if err != nil {
		return err
	}
	b.tree.ownRules.AddListed(w.rules)
	w.searchIgnored()
	if err := w.addResults(); err != nil {
		return err
	}
	return b.addIgnoredJournals()
}

// checkSize returns an error that names the largest entries if the project exceeds a limit.
func (w *walker) checkSize(incomplete bool) error {
	type total struct{ files, bytes int64 }
	totals, files := map[string]total{}, 0
	for _, p := range w.added {
		if e := w.tree.entries[p]; !e.Mode.IsDir() {
			top := strings.SplitAfterN(p, "/", 2)[0]
			totals[top] = total{totals[top].files + 1, totals[top].bytes + e.Size}
			files++
		}
	}
	if files <= maxFiles && w.bytes <= maxBytes && !incomplete {
		return nil
	}
	share := func(name string) int64 { return max(totals[name].bytes, totals[name].files*(maxBytes/maxFiles)) }
	names := slices.SortedFunc(maps.Keys(totals), func(a, b string) int {
		return cmp.Or(cmp.Compare(share(b), share(a)), cmp.Compare(a, b))
	})
	names = names[:min(len(names), phrase.MaxExamples)]
	for i, name := range names {
		names[i] = fmt.Sprintf("%q (%s, %s)", name, phrase.Count(int(totals[name].files), "file"), phrase.Bytes(totals[name].bytes))
	}
	size := phrase.Count(files, "file") + " and " + phrase.Bytes(w.bytes)
	if incomplete {
		size = "more than " + size
	}
	return sheaf.TooLarge.Errorf("this directory has %s to send; the largest entries are %s", size, strings.Join(names, ", ")).
		WithLimitf("%s files and %s", phrase.Comma(maxFiles), phrase.Bytes(int64(maxBytes))).
		WithHint("name the directory of your code with -project DIR, list the rest in .sheafignore, or send it all with -project .")
}
