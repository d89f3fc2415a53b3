package items

import (
	"regexp"
	"slices"
	"strings"
)

// AmendFunc corrects the paths or lines that were found, for a run that continues an earlier one: the tasks of that run may have deleted
// items or created files. gone is the set of returned paths that no longer exist, but still count as files.
type AmendFunc func(found []string) (amended []string, gone map[string]bool, err error)

// amend applies Options.Amend. If the task of a group has deleted all its files and new files now have its key, the group consists of
// the new files alone.
func (l *List) amend() (amended []string, gone map[string]bool, err error) {
	re, _ := regexp.Compile(l.options.GroupBy) // group reports the error
	if l.options.GroupBy == "" || re == nil {
		return l.options.Amend(l.values)
	}
	keys, found := make([]string, len(l.values)), make([]string, len(l.values))
	for m, path := range l.values {
		keys[m], _ = groupKey(re, path, true)
	}
	for i, m := range groupedOrder(keys) { // the earlier list had this order, which decides where deleted files are inserted
		found[i] = l.values[m]
	}
	amended, gone, err = l.options.Amend(found)
	if len(gone) == 0 || l.options.Spent == nil {
		return amended, gone, err
	}
	renewed := map[string]bool{}
	for _, path := range amended {
		key, ok := groupKey(re, path, true)
		if ok && !l.options.Spent(path) {
			renewed[key] = true
		}
	}
	return slices.DeleteFunc(slices.Clone(amended), func(path string) bool {
		key, _ := groupKey(re, path, true)
		return renewed[key] && l.options.Spent(path)
	}), gone, err
}

// amendFiles applies Options.Amend to the files of the arguments. unmatched has the errors of the arguments that name no file, by
// index. They are dropped if tasks have deleted the argument's files.
func (l *List) amendFiles(args []string, unmatched map[int]error) error {
	amended, gone, err := l.amend()
	if err != nil {
		return err
	}
	for i, arg := range args {
		if unmatched[i] == nil || gone[GuardDash(arg)] {
			continue
		}
		wasMatch := func(path string) bool { return gone[path] && prefixLength(arg, path) >= 0 }
		if !isGlob(arg) || !slices.ContainsFunc(amended, wasMatch) {
			return unmatched[i]
		}
	}
	if slices.Equal(amended, l.values) {
		return nil
	}
	known := make(map[string]uint16, len(l.values))
	for m, path := range l.values {
		known[path] = l.skips[m]
	}
	var globs []string
	for _, arg := range args {
		if isGlob(arg) && !exists(arg) && !gone[GuardDash(arg)] {
			globs = append(globs, arg)
		} else if _, ok := known[GuardDash(arg)]; !ok {
			known[GuardDash(arg)] = listedPath
		}
	}
	l.values = amended
	l.skips = make([]uint16, len(amended))
	for m, path := range amended {
		skip, ok := known[path]
		if !ok {
			skip = globSkip(globs, path)
		}
		l.skips[m] = skip
	}
	return nil
}

// globSkip returns the entry of List.skips for a path that no longer exists: that of the first glob which may have matched it.
func globSkip(globs []string, path string) uint16 {
	for _, glob := range globs {
		if n := prefixLength(glob, path); n >= 0 {
			return uint16(n)
		}
	}
	return listedPath
}

// prefixLength returns the length of a glob's fixed prefix in a path, or -1 if the path does not begin with it.
func prefixLength(glob, path string) int {
	prefix := GuardDash(fixedPrefix(glob))
	switch {
	case !strings.HasPrefix(path, prefix):
		return -1
	case prefix == "" && strings.HasPrefix(path, "./-"):
		return len("./")
	}
	return len(prefix)
}

// amendLines applies Options.Amend to the lines of stdin, and returns the paths that count as files although they no longer exist.
func (l *List) amendLines() (gone map[string]bool, err error) {
	if l.options.Amend == nil {
		return nil, nil
	}
	// If the lines are files, the earlier run has recorded those that begin with a dash under their guarded names.
	hasDash := slices.ContainsFunc(l.values, func(line string) bool { return strings.HasPrefix(line, "-") })
	if hasDash && !slices.ContainsFunc(l.values, func(line string) bool { return !exists(line) }) {
		for m, path := range l.values {
			l.values[m] = GuardDash(path)
		}
	}
	l.values, gone, err = l.amend()
	return gone, err
}
