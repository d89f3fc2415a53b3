package project

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// A database and its journals travel together in both directions: an old journal would undo the changes to a returned database.

// journalsOf returns the journals that a file has on this machine.
func (t *Tree) journalsOf(p string) (paths []string) {
	for _, suffix := range sheaf.JournalSuffixes {
		if info, err := os.Lstat(t.local(p + suffix)); err == nil && info.Mode().IsRegular() {
			paths = append(paths, p+suffix)
		}
	}
	return paths
}

// addIgnoredJournals adds the ignored journals of the files that all tasks get.
func (t *Tree) addIgnoredJournals() error {
	for _, p := range t.journals {
		if e, sent := t.entries[sheaf.JournalOf(p)]; !sent || e.layer == Own || !e.mode.IsRegular() ||
			slices.ContainsFunc(t.rules, func(r *rules) bool { return r.forbids(t.local(p), false) }) {
			continue
		}
		if err := t.addForAll(p, Private); err != nil {
			return err
		}
	}
	return nil
}

// checkJournals returns an error if a returned file would not match its journals or its database on this machine, or those are open.
func (r *Receiver) checkJournals(p string, own map[string]bool) error {
	t := r.tree
	if database := sheaf.JournalOf(p); database != "" && t.saw(own, database) {
		if strings.HasSuffix(p, "wal") && t.Changed(database) {
			return &KeptError{database, ChangedReason}
		}
		if err := r.CheckClosed(database); err != nil {
			return err
		}
	}
	if !t.saw(own, p) {
		return nil
	}
	for _, journal := range t.journalsOf(p) {
		switch {
		case !t.saw(own, journal):
			return &KeptError{p,
				fmt.Sprintf("its journal %q did not travel to this task; close the database, or send that with -with", journal)}
		case t.Changed(journal):
			return &KeptError{journal, ChangedReason}
		}
		if err := r.CheckClosed(journal); err != nil {
			return err
		}
	}
	return nil
}

// removeJournals removes the journals of a moved file that its task has deleted.
func (r *Receiver) removeJournals(task Task, moved string) error {
	for _, p := range task.DeletedJournals {
		if _, sent := r.tree.entries[p]; !sent || sheaf.JournalOf(p) != moved || r.tree.Changed(p) {
			continue
		}
		if err := os.Remove(r.tree.local(p)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("remove the old journal of a returned database: %w", err)
		}
		r.tree.OnReturn(r.tree.local(p))
	}
	return nil
}
