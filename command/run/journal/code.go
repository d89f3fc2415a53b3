package journal

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"
)

// Code is what the result of every task depends on.
type Code struct {
	Command []string // as the user typed it
	With    []string // paths that all tasks read
	Modules []string // directories from which the environment of the tasks imports
	Env     []string // NAME=VALUE of the variables that flags set; only hashes are stored
	OutDir  string   // -o; see isOwn
	Rows    string   // the file that lists the items, if any
}

// role is the reason why something is code.
type role int64

const (
	roleSource   role = iota // a source file of the project
	roleData                 // another file that the command names
	roleProgram              // a program or script that the command names
	roleWith                 // a file or directory
	roleVariable             // its path is its name after a $
	roleListed               // a file in a directory or glob that the command names
	roleFunction             // an exported function of bash; its path is its name before ()
	roleColumns              // the names of the columns, in order; its path is columnsPath
	roleAppended             // no code, but a target of >>; its path follows appendedPrefix, and Stamp.Content is its size
	roleProduct              // no code either; see productPrefix
	roleShared               // no code either; see sharedPrefix and rewrittenPrefix
	roleFound                // a result of the search of PATH; see programPrefix
)

// columnsPath is no path of a file.
const columnsPath = "\x00columns"

// ignoredFormat is the note about files that are taken for logs.
const ignoredFormat = "ignoring changes to %s during an earlier run; if you made them, run without -resume"

// codeFile is a part of the code, as it was when a run began.
type codeFile struct {
	Path      string
	Role      role
	Generated bool // it first appeared during a run
	Written   bool // it changed during the run. Stamp is its state at the end, or zero if the run was killed
	Stamp     stamp
}

// scanCode finds and stamps the code, and describes how it differs from that of the earlier run, or returns "".
func (j *Journal) scanCode() (change string) {
	h := &j.earlier
	search := j.findCode()
	roles := search.roles
	j.named = namedFinder{search: search, listings: map[string][]string{}, sets: map[string]namedSet{}}
	j.notes = search.tooLarge.appendTo(j.notes, tooLargeFormat, "path")
	if !search.complete {
		j.notes = append(j.notes, "the directory has too many files to compare all source files; those that the command names are compared")
	}
	origins := j.origins()
	listedKinds := map[uint64]bool{}
	for path, f := range h.code {
		if f.Role == roleListed && !f.Generated {
			listedKinds[kindKey(path)] = true
		}
	}
	var changes []string
	sources := map[string]fileSet{}
	for _, path := range slices.Sorted(maps.Keys(roles)) {
		old := cmp.Or(h.code[path], &codeFile{})
		files := statFiles([]string{path}, roles[path] == roleWith)
		j.noteLinks(&files)
		f := &codeFile{Path: path, Role: roles[path], Generated: old.Generated}
		f.Stamp = files.read(old.Stamp, f.Role == roleSource || f.Role == roleProgram)
		j.code = append(j.code, f)
		byUser := j.copies.byUser(h.Runs, path, files.changed)
		switch mayBeOutput := f.Role == roleSource || f.Role == roleData || f.Role == roleListed; {
		case h.file == nil, (f.Role == roleData || f.Role == roleListed) && f.Generated:
		case old.Written && !byUser && (old.Stamp == stamp{} || old.Stamp.Content == f.Stamp.Content):
			j.doubtEarlier(ignoredCode, path)
		case old.Path != "" && old.Stamp.Content == f.Stamp.Content:
		case mayBeOutput && h.changedDuringRun(path) &&
			(old.Path == "" || f.Role == roleSource && (f.Generated || origins.isRewritten(path))):
			isRead := old.Path == "" && !origins.has(path) && (search.globbed[path] || listedKinds[kindKey(path)] && !origins.explain(path))
			if f.Generated = !isRead; isRead { // the user may have added it, so later changes count
				j.doubtEarlier(ignoredCode, path)
			}
		case f.Role == roleListed && old.Path == "" && origins.has(path): // it was an item
		case f.Role == roleListed && !byUser && h.Runs[len(h.Runs)-1].has(files.changed):
			j.doubtEarlier(ignoredCode, path)
		case old.Path != "":
			changes = append(changes, strconv.Quote(path)+" was modified")
		case f.Role != roleSource || files.changed > h.Runs[len(h.Runs)-1].Start || movedSince(path, h.Runs[len(h.Runs)-1].Start):
			// Any other source file was an item, or beyond the limits.
			changes = append(changes, strconv.Quote(path)+" is new")
		}
		if (f.Role == roleData || f.Role == roleListed && j.plan.OnCopies) && !f.Generated {
			j.watched = append(j.watched, f)
		} else if f.Role == roleSource || f.Role == roleProgram {
			sources[path] = files
		}
	}
	j.watchSources(sources, origins)
	changes = append(changes, j.scanInherited()...)
	variables := map[string]string{}
	for _, assignment := range j.opts.Code.Env {
		name, value, _ := strings.Cut(assignment, "=")
		variables[name] = value
	}
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		f := &codeFile{Path: "$" + name, Role: roleVariable, Stamp: stamp{Content: xxh3.HashString(variables[name])}}
		j.code, roles[f.Path] = append(j.code, f), roleVariable
		if old := h.code[f.Path]; h.file != nil && (old == nil || old.Stamp != f.Stamp) {
			changes = append(changes, "-env "+name+" is different")
		}
	}
	for _, name := range slices.Sorted(maps.Keys(search.functions)) {
		f := &codeFile{Path: name + "()", Role: roleFunction, Stamp: stamp{Content: xxh3.HashString(search.functions[name])}}
		j.code, roles[f.Path] = append(j.code, f), roleFunction
		if old := h.code[f.Path]; h.file != nil && (old == nil || old.Stamp != f.Stamp) {
			changes = append(changes, "the function "+f.Path+" is different")
		}
	}
	columns := &codeFile{Path: columnsPath, Role: roleColumns, Stamp: stamp{Content: xxh3.HashString(strings.Join(j.plan.Columns, "\x00"))}}
	j.code, roles[columnsPath] = append(j.code, columns), roleColumns
	if old := h.code[columnsPath]; old != nil && old.Stamp != columns.Stamp {
		changes = append(changes, "the columns have other names or another order")
	}
	for _, path := range slices.Sorted(maps.Keys(h.code)) {
		switch _, found := roles[path]; {
		case found, h.code[path].Generated:
		case h.code[path].Role == roleVariable:
			changes = append(changes, "-env "+path[1:]+" is no longer set")
		case isGone(path):
			changes = append(changes, strconv.Quote(path)+" was deleted")
		case h.code[path].Role != roleSource && h.code[path].Role != roleListed:
			changes = append(changes, strconv.Quote(path)+" is no longer used")
		}
	}
	switch program := j.scanPrograms(search); len(changes) {
	case 0:
		return program
	case 1:
		return changes[0]
	}
	return fmt.Sprintf("%s, and %d more", changes[0], len(changes)-1)
}

// mayHaveWritten reports whether a change of a file during this run may be that of a task. Otherwise it is the user's.
func (j *Journal) mayHaveWritten(path string) bool {
	return !j.plan.OnCopies || j.copies.returnedAt(path) > j.started
}

// watchCode notes the data files that have changed since the run began, such as a log that the command names. When the run has ended, it
// notes their state, so that a later change counts.
func (j *Journal) watchCode(ended bool) {
	j.watchAppended(ended)
	for _, f := range j.watched {
		if (f.Written || f.Role == roleListed) && !ended {
			continue
		}
		files := statFiles([]string{f.Path}, false)
		if !f.Written && files.stamp.Visible == f.Stamp.Visible && files.changed <= j.started || !j.mayHaveWritten(f.Path) {
			continue
		}
		if f.Written, f.Stamp = true, (stamp{}); ended {
			f.Stamp = files.read(stamp{}, false)
		}
		j.append(f)
	}
}
