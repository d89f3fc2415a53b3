package journal

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/envvar"
)

// Command is what the result of every task depends on.
type Command struct {
	Args    []string // as the user typed them
	With    []string // paths that all tasks read
	Matched []string // further ones, from the globs of -with. Items among them do not count
	Ignore  []string // the globs of -ignore
	Modules []string // directories from which the environment of the tasks imports
	Env     []string // NAME=VALUE of the variables that flags set; only hashes are stored
	OutDir  string   // -o
	// Outdated, unless it is "", says how something else has changed that the caller compares.
	Outdated string
}

// role says what a part of a command is. Journals store these numbers; those of 0.3.0 have others too, which are not compared.
type role int64

const (
	roleData     role = 1 // a file that the command names
	roleProgram  role = 2 // a program or script that it names
	roleWith     role = 3 // a file or directory
	roleVariable role = 4 // its key is its name after a $, or after inheritedPrefix
	roleListed   role = 5 // a file in a directory or glob that it names; it counts only for results without a trace
	roleFunction role = 6 // an exported function of bash; its key is its name before ()
	roleSetting  role = 7 // anything else; its key begins with a NUL
	roleProduct  role = 9 // no part of the command; see productPrefix
)

// Keys that are no paths.
const (
	columnsKey      = "\x00columns"
	untraceableKey  = "\x00untraceable" // the tracer has killed a task
	inheritedPrefix = "\x00$"
)

// part is a part of the command, as it was when a run began.
type part struct {
	Key       string // for a file, its clean path
	Role      role
	Generated bool // it first appeared during a run
	Written   bool // it changed during the run. Stamp is its state at the end, or zero if the run was killed
	Stamp     stamp
}

// commandChange says how a command differs from that of the earlier run. Its fields are "" if it does not.
type commandChange struct {
	all      string // concerns all results
	untraced string // concerns only those without a trace
}

func (c *commandChange) add(r role, format string, args ...any) {
	field := &c.all
	if r == roleListed {
		field = &c.untraced
	}
	if *field == "" {
		*field = fmt.Sprintf(format, args...)
	}
}

// compareCommand stamps the parts of the command, and compares them with those of the earlier run.
func (j *Journal) compareCommand() (change commandChange) {
	change.all = j.opts.Command.Outdated
	j.compareFiles(&change)
	j.compareVariables(&change)
	for _, name := range slices.Sorted(maps.Keys(j.words.bodies)) {
		if old, same := j.addValue(name+"()", roleFunction, xxh3.HashString(j.words.bodies[name])); old == nil || !same {
			change.add(roleFunction, "the function %s() changed", name)
		}
	}
	if _, same := j.addValue(columnsKey, roleSetting, xxh3.HashString(strings.Join(j.plan.Columns, "\x00"))); !same {
		change.add(roleSetting, "the names or the order of the columns changed")
	}
	if old := j.earlier.parts[untraceableKey]; old != nil {
		j.parts = append(j.parts, old)
	}
	if j.earlier.file == nil {
		return commandChange{}
	}
	return change
}

// addValue adds a part that is no file. It returns that of the earlier run, and whether that is the same or unknown.
func (j *Journal) addValue(key string, r role, hash uint64) (old *part, same bool) {
	j.parts = append(j.parts, &part{Key: key, Role: r, Stamp: stamp{Content: hash}})
	old = j.earlier.parts[key]
	return old, old == nil || old.Stamp.Content == hash
}

func (j *Journal) compareFiles(change *commandChange) {
	h, roles := &j.earlier, j.words.roles
	for _, path := range slices.Sorted(maps.Keys(roles)) {
		old := cmp.Or(h.parts[path], &part{})
		files := j.statPart(path, roles[path])
		now := &part{Key: path, Role: roles[path], Generated: old.Generated, Stamp: files.read(old.Stamp, roles[path] == roleProgram)}
		mayBeOutput := now.Role == roleData || now.Role == roleListed
		switch {
		case h.file == nil, old.Key != "" && old.Stamp.Content == now.Stamp.Content:
		case j.writers.Has(j.paths.Resolve(path)):
		case mayBeOutput && now.Generated, old.Written && old.Stamp == stamp{}:
		case mayBeOutput && old.Key == "" && h.changedDuringRun(path):
			now.Generated = true
		case now.Role == roleListed && (old.Key == "" && j.origins.has(path) || old.Key != "" && h.lastRun().mayHaveWritten(files.changed)):
		case old.Key != "":
			change.add(now.Role, "%q changed", path)
		default:
			change.add(now.Role, "%q is new", path)
		}
		j.parts = append(j.parts, now)
		if now.Role == roleData && !now.Generated {
			j.watched = append(j.watched, now)
		}
	}
	for _, path := range slices.Sorted(maps.Keys(h.parts)) {
		old := h.parts[path]
		_, found := roles[path]
		switch isFile := slices.Contains([]role{roleData, roleProgram, roleWith, roleListed}, old.Role); {
		case found, !isFile, old.Generated:
		case j.writers.Has(j.paths.Resolve(path)), j.paths.isIgnored(path), old.Role == roleListed && j.origins.isConsumed(path):
		case isGone(path):
			change.add(old.Role, "%q is gone", path)
		case old.Role == roleWith && !j.paths.isItem(path):
			change.add(old.Role, "%q is no longer in -with", path)
		}
	}
}

func (j *Journal) statPart(path string, r role) fileSet {
	return statFilesExcept([]string{path}, r == roleWith, j.paths.isIgnored)
}

// compareVariables compares the variables that flags set, and the inherited ones that the command spells out.
func (j *Journal) compareVariables(change *commandChange) {
	values := map[string]string{}
	for _, assignment := range j.opts.Command.Env {
		name, value, _ := strings.Cut(assignment, "=")
		values[name] = value
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if old, same := j.addValue("$"+name, roleVariable, xxh3.HashString(values[name])); old == nil || !same {
			change.add(roleVariable, "-env %s changed", name)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(j.earlier.parts)) {
		name, isSet := strings.CutPrefix(key, "$")
		if _, found := values[name]; isSet && !found && j.earlier.parts[key].Role == roleVariable {
			change.add(roleVariable, "-env %s is no longer set", name)
		}
	}
	for _, name := range j.spelledVariables() {
		var hash uint64
		if value, set := os.LookupEnv(name); set {
			sum := sha256.Sum256([]byte(value)) // it may be a secret
			hash = xxh3.Hash(sum[:])
		}
		if _, same := j.addValue(inheritedPrefix+name, roleVariable, hash); !same {
			change.add(roleVariable, "$%s changed", name)
		}
	}
	j.compareCount(change)
}

// spelledVariables returns the variables that the command spells out, and that no flag sets.
func (j *Journal) spelledVariables() []string {
	names := map[string]bool{}
	for text := range j.commandTexts() {
		for _, name := range envvar.Compared(text) {
			names[name] = true
		}
	}
	for _, assignment := range j.opts.Command.Env {
		delete(names, assignment[:strings.IndexAny(assignment+"=", " =")])
	}
	return slices.Sorted(maps.Keys(names))
}

// watchFiles notes the named data files that have changed since the run began, such as a log. When the run has ended, it notes their
// state, so that a later change counts.
func (j *Journal) watchFiles(ended bool) {
	for _, f := range j.watched {
		if f.Written && !ended {
			continue
		}
		files := statFiles([]string{f.Key}, false)
		isUnchanged := !f.Written && files.stamp.Visible == f.Stamp.Visible && files.changed <= j.started
		if isUnchanged || j.plan.OnCopies && !j.isReturned(f.Key) {
			continue
		}
		f.Written, f.Stamp = true, (stamp{})
		if ended {
			f.Stamp = files.read(stamp{}, false)
		}
		j.append(f)
	}
}
