package uptodate

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/internal/envvar"
	"github.com/sheaf-run/agent/resume/journal"
	"github.com/sheaf-run/agent/resume/runpath"
	"github.com/sheaf-run/agent/resume/stamp"
	"github.com/sheaf-run/agent/userfiles/deps"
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
	// Inherits says that tasks have the variables of this process.
	Inherits bool
	// Hidden has the search paths among them that tasks get empty.
	Hidden []string
	// Outdated, unless it is "", says how something else has changed that the caller compares.
	Outdated string
	// Changed has files that all results without a trace depend on, and that the caller has found changed.
	Changed []string
}

// commandChange says how a command differs from that of the earlier run. Its fields are "" if it does not.
type commandChange struct {
	all      string   // concerns all results
	untraced string   // concerns only those without a trace
	keys     []string // of the parts whose change concerns all results
}

func (c *commandChange) add(key string, r journal.Role, format string, args ...any) {
	field := &c.untraced
	if r != journal.RoleListed {
		field, c.keys = &c.all, append(c.keys, key)
	}
	if *field == "" {
		*field = fmt.Sprintf(format, args...)
	}
}

// commandState is the state of a command's parts at the start of a run.
type commandState struct {
	run     *run
	earlier *Earlier

	parts   []*journal.Part
	watched []*journal.Part // the files among them that tasks may write to
	ignored []*journal.Part // former ones, which are only kept
	change  commandChange
	resized bool // the earlier run had another size of batches
}

// compareCommand stamps the parts of the command, and compares them with those of the earlier run.
func compareCommand(r *run, e *Earlier) *commandState {
	c := &commandState{run: r, earlier: e, change: commandChange{all: r.opts.Command.Outdated}}
	for _, path := range r.opts.Command.Changed {
		if !r.paths.IsIgnored(path) {
			c.change.add(path, journal.RoleListed, "%q changed", r.paths.Clean(path))
		}
	}
	c.compareFiles()
	c.findRemovedFiles()
	c.compareFlagVariables()
	c.compareInheritedVariables()
	c.compareSettings()
	for _, name := range slices.Sorted(maps.Keys(r.words.bodies)) {
		if c.addValue(name+"()", journal.RoleFunction, xxh3.HashString(r.words.bodies[name])) != sameValue {
			c.change.add(name+"()", journal.RoleFunction, "the function %s() changed", name)
		}
	}
	if c.addValue(journal.ColumnsKey, journal.RoleSetting, xxh3.HashString(strings.Join(r.plan.Columns, "\x00"))) == otherValue {
		c.change.add(journal.ColumnsKey, journal.RoleSetting, "the names or the order of the columns changed")
	}
	if e.IsUntraceable() {
		c.parts = append(c.parts, e.history.Parts[journal.UntraceableKey])
	}
	if r.plan.Batches && !r.plan.hasPieces() {
		c.resized = c.addValue(batchSizeKey, journal.RoleSetting, xxh3.HashString(r.plan.BatchSize)) == otherValue
	}
	if !e.history.Exists() {
		c.change = commandChange{}
	}
	return c
}

// valueChange is how a part that is no file compares with that of the earlier run.
type valueChange int

const (
	newValue valueChange = iota
	sameValue
	otherValue
)

// addValue adds a part that is no file.
func (c *commandState) addValue(key string, r journal.Role, hash uint64) valueChange {
	c.parts = append(c.parts, &journal.Part{Key: key, Role: r, Stamp: stamp.Stamp{Content: hash}})
	switch old := c.earlier.history.Parts[key]; {
	case old == nil:
		return newValue
	case old.Stamp.Content == hash:
		return sameValue
	}
	return otherValue
}

func (c *commandState) compareFiles() {
	roles := c.run.words.roles
	for _, path := range slices.Sorted(maps.Keys(roles)) {
		role := roles[path]
		old := cmp.Or(c.earlier.history.Parts[path], &journal.Part{})
		files := partOptions(role, c.run.paths).Stat(path)
		now := &journal.Part{Key: path, Role: role, Generated: old.Generated}
		if isSame := stampPart(now, old, &files); !isSame && c.earlier.history.Exists() {
			c.compareFile(old, now, files.Changed)
		}
		c.parts = append(c.parts, now)
		if role == journal.RoleData && !now.Generated {
			c.watched = append(c.watched, now)
		}
	}
}

// partOptions returns how the files of a part are found. Traced tasks may read little of a directory that the command names.
func partOptions(role journal.Role, paths *runpath.Paths) stamp.Options {
	return stamp.Options{Trees: role == journal.RoleWith, Skip: paths.IsIgnored, View: deps.View{Peek: role == journal.RoleListed}}
}

// stampPart gives a part the stamp of its files, and reports whether they are as in an earlier part, by the method that has stamped that.
func stampPart(now, old *journal.Part, files *stamp.Set) (isSame bool) {
	now.AsInput = now.Role != journal.RoleProgram
	var known stamp.Stamp
	if old.AsInput == now.AsInput {
		known = old.Stamp
	}
	inDirectory := now.Role == journal.RoleListed || now.Role == journal.RoleWith && runpath.IsDir(now.Key)
	if now.AsInput {
		now.Stamp = files.ReadInput(known, inDirectory)
	} else {
		now.Stamp = files.Read(known, true)
	}
	return old.Key != "" && (old.Stamp.Content == now.Stamp.Content || !old.AsInput && now.AsInput && files.HasEarlierStamp(old.Stamp))
}

// compareFile notes the change of a file, unless tasks have made it. old is zero if the file is new.
func (c *commandState) compareFile(old, now *journal.Part, changed int64) {
	e, path := c.earlier, now.Key
	isNew := old.Key == ""
	mayBeOutput := now.Role == journal.RoleData || now.Role == journal.RoleListed
	// No trace compares a file that tasks share, so -with is the user's only way to make it count.
	isEditedSince := now.Role == journal.RoleWith && e.history.Ended && changed > e.history.LastRun().End
	switch {
	case e.writers.Has(e.paths.Resolve(path)) && !isEditedSince:
	case mayBeOutput && now.Generated:
	case !isNew && !e.history.HasContents && old.Stamp.Inode == 0 && old.Stamp.Visible == now.Stamp.Visible &&
		changed <= e.history.LastRun().Start: // 0.10.0 has sampled files that were too recent for a key
	case old.Written && old.Stamp == stamp.Stamp{}: // the run was killed, so nobody knows how tasks have left it
	case mayBeOutput && isNew && e.history.ChangedDuringRun(path):
		now.Generated = true
	case now.Role == journal.RoleListed && isNew && e.fallback.Origins.Has(path): // it was an item
	case now.Role == journal.RoleListed && !isNew && e.history.LastRun().MayHaveWritten(changed):
	case isNew:
		c.change.add(path, now.Role, "%q is new", path)
	default:
		c.change.add(path, now.Role, "%q changed", path)
	}
}

// findRemovedFiles notes the files that were parts of the earlier run's command, and are not of this one.
func (c *commandState) findRemovedFiles() {
	e := c.earlier
	for _, path := range slices.Sorted(maps.Keys(e.history.Parts)) {
		old := e.history.Parts[path]
		_, isStillPart := c.run.words.roles[path]
		switch {
		case isStillPart, !old.Role.IsFile(), old.Generated:
		case e.writers.Has(e.paths.Resolve(path)):
		case e.paths.IsIgnored(path):
			c.carryIgnored(old)
		case old.Role == journal.RoleListed && e.fallback.Origins.IsConsumed(path):
		case runpath.IsGone(path):
			c.change.add(path, old.Role, "%q is gone", path)
		case old.Role == journal.RoleWith && !e.paths.IsItem(path):
			c.change.add(path, old.Role, "%q is no longer in -with", path)
		}
	}
}

// carryIgnored keeps the part of an ignored file while that is unchanged, so that it is not new to a run without -ignore.
func (c *commandState) carryIgnored(old *journal.Part) {
	files := stamp.Stat([]string{old.Key}, old.Role == journal.RoleWith)
	if now := (&journal.Part{Key: old.Key, Role: old.Role}); files.Stamp.Visible == old.Stamp.Visible && stampPart(now, old, &files) {
		c.ignored = append(c.ignored, now)
	}
}

// compareFlagVariables compares the variables that flags set.
func (c *commandState) compareFlagVariables() {
	values := map[string]string{}
	for _, assignment := range c.run.opts.Command.Env {
		name, value, _ := strings.Cut(assignment, "=")
		if !isUnrecorded(name) {
			values[name] = value
		}
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		if c.addValue("$"+name, journal.RoleVariable, xxh3.HashString(values[name])) != sameValue {
			flag := name // -image and -with have their own
			if !strings.HasPrefix(name, "-") {
				flag = "-env " + name
			}
			c.change.add("$"+name, journal.RoleVariable, "%s changed", flag)
		}
	}
	earlier := c.earlier.history.Parts
	for _, key := range slices.Sorted(maps.Keys(earlier)) {
		name, hasPrefix := strings.CutPrefix(key, "$")
		_, isSet := values[name]
		if hasPrefix && earlier[key].Role == journal.RoleVariable && !isSet && !isUnrecorded(name) {
			c.change.add(key, journal.RoleVariable, "-env %s is no longer set", name)
		}
	}
}

// isUnrecorded reports whether a variable of -env stays out of the journal, because others may read that and it is a credential.
func isUnrecorded(name string) bool {
	name, _, _ = strings.Cut(name, " ")
	return stamp.Contents().IsPortable && envvar.IsUncompared(name)
}

// compareSettings compares the variables that change the results of many programs, although no file of the user names them.
func (c *commandState) compareSettings() {
	scope := c.run.paths.Scope
	dirs := strings.NewReplacer(scope.Dir, "$PWD", cmp.Or(c.run.paths.Cwd, scope.Dir), "$PWD",
		cmp.Or(strings.TrimSuffix(scope.Home, "/"), "$HOME"), "$HOME", cmp.Or(strings.TrimSuffix(os.Getenv("HOME"), "/"), "$HOME"), "$HOME")
	settings := envvar.Overrides
	if stamp.Contents().IsPortable {
		settings = envvar.Settings
	}
	for _, s := range settings(c.run.words.getenv) {
		key := settingPrefix + s.Name
		if slices.Contains(c.run.opts.Command.Hidden, strings.TrimPrefix(s.Name, "$")) {
			s.Value = ""
		}
		if !c.run.opts.Command.Inherits && s.IsSearchPath() { // tasks do not get it
			if old := c.earlier.history.Parts[key]; old != nil {
				c.parts = append(c.parts, old)
			}
		} else if c.addValue(key, journal.RoleSetting, xxh3.HashString(dirs.Replace(s.Value))) == otherValue {
			c.change.add(key, journal.RoleSetting, "%s changed", s.Name)
		}
	}
}

// settingPrefix begins the key of a part for an envvar.Setting.
const settingPrefix = "\x00setting "

// compareInheritedVariables compares the variables that the command spells out, and the number of tasks if they read it.
func (c *commandState) compareInheritedVariables() {
	compare := func(name string, hash uint64) {
		if c.addValue(journal.InheritedPrefix+name, journal.RoleVariable, hash) == otherValue {
			c.change.add(journal.InheritedPrefix+name, journal.RoleVariable, "$%s changed", name)
		}
	}
	for _, name := range c.spelledVariables() {
		var hash uint64
		if value, set := os.LookupEnv(name); set {
			sum := sha256.Sum256([]byte(value)) // it may be a secret
			hash = xxh3.Hash(sum[:])
		}
		compare(name, hash)
	}
	if c.earlier.readsCount {
		compare(countVariable, xxh3.HashString(strconv.Itoa(c.run.plan.Units)))
	}
}

// spelledVariables returns the variables that the command spells out, and that no flag sets.
func (c *commandState) spelledVariables() []string {
	names := map[string]bool{}
	for text := range c.run.commandTexts() {
		for _, name := range envvar.Compared(text) {
			names[name] = true
		}
	}
	for _, assignment := range c.run.opts.Command.Env {
		delete(names, assignment[:strings.IndexAny(assignment+"=", " =")])
	}
	return slices.Sorted(maps.Keys(names))
}
