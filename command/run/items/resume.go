package items

import (
	"regexp"
	"slices"
	"strings"
)

// AmendFunc corrects the paths or lines that were found, for a run that continues an earlier one. gone has those of the returned paths
// that count as files although they no longer exist.
type AmendFunc func(found []string) (amended []string, gone map[string]bool, err error)

// amend applies Options.Amend. A group whose task has deleted all its files begins anew if it has others now.
func (l *List) amend() (amended []string, gone map[string]bool, err error) {
	re, _ := regexp.Compile(l.options.GroupBy) // group reports the error
	if l.options.GroupBy == "" || re == nil {
		return l.options.Amend(l.values)
	}
	keys, found := make([]string, len(l.values)), make([]string, len(l.values))
	for m, path := range l.values {
		keys[m], _ = groupKey(re, path, true)
	}
	for i, m := range groupedOrder(keys) { // as in the earlier list, which gives deleted files their places
		found[i] = l.values[m]
	}
	amended, gone, err = l.options.Amend(found)
	if len(gone) == 0 || l.options.Spent == nil {
		return amended, gone, err
	}
	renewed := map[string]bool{}
	for _, path := range amended {
		if key, ok := groupKey(re, path, true); ok && !l.options.Spent(path) {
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
		if !isGlob(arg) || !slices.ContainsFunc(amended, func(path string) bool { return gone[path] && prefixLength(arg, path) >= 0 }) {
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
	l.values, l.skips = amended, make([]uint16, len(amended))
	for m, path := range amended {
		skip, ok := known[path]
		if !ok {
			skip = listedPath
			if i := slices.IndexFunc(globs, func(glob string) bool { return prefixLength(glob, path) >= 0 }); i >= 0 {
				skip = uint16(prefixLength(globs[i], path))
			}
		}
		l.skips[m] = skip
	}
	return nil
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
	if slices.ContainsFunc(l.values, func(line string) bool { return strings.HasPrefix(line, "-") && exists(line) }) &&
		!slices.ContainsFunc(l.values, func(line string) bool { return !exists(line) }) {
		for m, path := range l.values { // as the earlier run has named them
			l.values[m] = GuardDash(path)
		}
	}
	l.values, gone, err = l.amend()
	return gone, err
}

// Numbered reports whether the items are batches with a number.
func (l *List) Numbered() bool { return l.numbered }

// Item returns the item that has a member.
func (l *List) Item(member int) int {
	if l.starts == nil {
		return member
	}
	item, found := slices.BinarySearch(l.starts, int32(member))
	if !found {
		item--
	}
	return item
}

// TaskName returns the name of a partition with count consecutive members.
func (l *List) TaskName(first, count int) string {
	if count == 1 || l.starts != nil {
		return l.Name(l.Item(first))
	}
	return l.rangeName(first, count)
}
