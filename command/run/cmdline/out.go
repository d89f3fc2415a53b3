package cmdline

import (
	"errors"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/internal/modifier"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// mkdirOut matches a command that would fail if {out} existed, and captures its ending.
var mkdirOut = lazy.Regexp(`\bmkdir\s+["']?\{out(\.?)\}/?["']?([\s;&|)]|$)`)

// outUse is a path that begins with {out}.
type outUse struct {
	modifier modifier.Modifier
	suffix   word // the rest of the path, as far as it is known
	complete bool // nothing unknown follows
}

// findOuts returns the uses of {out} in a word. In a script, a path ends at a space or an operator, and quotes are not part of it.
func findOuts(w word, inScript bool) (uses []outUse) {
	for i, p := range w {
		if !p.isOutPath() {
			continue
		}
		use := outUse{modifier: p.modifier, complete: true}
		for _, next := range w[i+1:] {
			if next.source == fromOut {
				use.complete = false
				break
			}
			end := -1
			if next.source == literal && inScript {
				next.text = unquoter.Replace(next.text)
				end = strings.IndexAny(next.text, " \t\n|&;<>()$`\\*?[{")
				if end >= 0 {
					isOperator := strings.ContainsAny(next.text[end:end+1], "\n|&;<>)")
					isUnquotedSpace := next.text[end] == ' ' && !strings.ContainsAny(w.String(), `"'`)
					use.complete = isOperator || isUnquotedSpace
					next.text = next.text[:end]
				}
			}
			use.suffix = append(use.suffix, next)
			if end >= 0 {
				break
			}
		}
		uses = append(uses, use)
	}
	return uses
}

// UsesOut reports whether the command has {out}.
func (c *Command) UsesOut() bool { return c.usesOut }

// WritesOut reports whether the command has the path of {out}, and not only its name.
func (c *Command) WritesOut() bool { return len(c.outs) > 0 }

// ClimbsFromOut reports whether the command has a path such as {out//}/../logs.
func (c *Command) ClimbsFromOut() bool { return slices.ContainsFunc(c.outs, outUse.climbs) }

func (u outUse) climbs() bool { return strings.Contains(u.suffix.String()+"/", "/../") }

// NeedsRelativeOut reports whether the command puts a directory before {out}, as in $PWD/{out}.
func (c *Command) NeedsRelativeOut() bool {
	for _, w := range c.words(c.typed) {
		for i := 1; i < len(w); i++ {
			before := unquoter.Replace(w[i-1].text)
			followsDir := strings.HasSuffix(before, "/") && !strings.HasSuffix(before, "://")
			if w[i].isOutPath() && followsDir {
				return true
			}
		}
	}
	return false
}

// OutDirs returns the directories below -o that must exist when a partition starts: the parent of {out}, and {out} itself if a
// slash follows it. "." is -o itself.
func (c *Command) OutDirs(plan *items.Plan, partition int) []string {
	return c.outDirs(plan.Out(partition))
}

func (c *Command) outDirs(out string) []string {
	dirs := []string{path.Dir(out)}
	for _, use := range c.outs {
		suffix := use.suffix.String()
		isDir := strings.HasPrefix(suffix, "/") || (suffix == "" && c.list.Batched())
		isMadeByTask := slices.ContainsFunc(c.madeOuts, func(m modifier.Modifier) bool { return m.Apply(out) == use.modifier.Apply(out) })
		if !isDir || isMadeByTask {
			continue
		}
		if dir := path.Clean(use.modifier.Apply(out)); !slices.Contains(dirs, dir) {
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// outValue returns the value of {out} with a modifier, which never changes the directory that stands for -o.
func outValue(dir, out string, m modifier.Modifier) string {
	out = m.Apply(out)
	switch {
	case isNameOnly(m):
		return out
	case out == "" || out == ".":
		return items.GuardDash(dir)
	}
	return items.GuardDash(strings.TrimSuffix(dir, "/") + "/" + out)
}

// SetOutDir sets the template of the directory that stands for -o, before Split, Argv and Env. For a Staged list it must lead to the first
// of StagedOutDirs.
func (c *Command) SetOutDir(template string) { c.outDir = template }

// StagedOutDirs is OutDirs for a Staged list. file is the partition's first, below the fixed part of its URL.
func (c *Command) StagedOutDirs(file string, partition int) []string {
	switch {
	case c.stagedByNumber():
		file = strconv.Itoa(partition + 1)
	case c.list.Batched():
		file = ""
	}
	return c.outDirs(file)
}

// stagedByNumber reports whether the {out} of a Staged list is the number of the partition.
func (c *Command) stagedByNumber() bool {
	return c.list.Split.Records != "" || c.list.Batched() && slices.ContainsFunc(c.outs, outUse.isFixed)
}

// stagedOut returns the template of {out} for a Staged list.
func (c *Command) stagedOut(m modifier.Modifier) string {
	dir, name := c.outDir+"/", "${"+modifier.Name.Reference()+"}"
	if m == modifier.Stem || m == modifier.NameStem {
		name = "${" + modifier.NameStem.Reference() + "}"
	}
	switch {
	case m == modifier.Dir, c.list.Batched() && !c.stagedByNumber():
		return dir + "."
	case c.stagedByNumber():
		name = "${item.number}"
	}
	if isNameOnly(m) {
		return name
	}
	return dir + name
}

// checkOut returns the errors of -o and {out} that are known before the run.
func (c *Command) checkOut() error {
	l := c.list
	c.usesOut = c.uses(fromOut)
	for _, match := range mkdirOut.FindAllStringSubmatch(strings.Join(c.Typed(), " "), -1) {
		ending := modifier.Modifier(match[1])
		if !l.OutHasExtension() {
			ending = modifier.None
		}
		c.madeOuts = append(c.madeOuts, ending)
	}
	switch {
	case l.OutDir() != "" && slices.Contains(l.Titles(), "out"):
		return sheaf.Invalid.New(`a column named "out" cannot be combined with -o, which defines {out}`).WithHint("rename the column")
	case l.OutDir() == "" && c.usesOut:
		return sheaf.Invalid.New("{out} needs -o").WithHint("add -o DIR, or write {{out}} for a literal {out}")
	case l.Kind == items.Staged && l.Grouped() && c.usesOut:
		return sheaf.Invalid.New("{out} cannot be used with groups of URLs").
			WithHint("leave out -o, and write to a path such as results/{key}")
	case l.OutDir() != "" && !c.usesOut && !l.IsTable():
		return sheaf.Invalid.New("-o needs {out} in the command").
			WithHint("write {out} where the command names its output, or 'COMMAND {} > {out}' to save its stdout")
	}
	for i, w := range c.words(c.typed) {
		c.outs = append(c.outs, findOuts(w, c.script != nil && i == c.script.index)...)
	}
	if l.HasOutBucket() && c.ClimbsFromOut() {
		return sheaf.Invalid.New("a path above {out//} cannot be written to a bucket").
			WithHint("name a shorter prefix with -o, and write below {out//}")
	}
	// Batches share -o, unless they would all write the same name there. Positions need batches that stay the same in a resumed run.
	if fixed := slices.ContainsFunc(c.outs, outUse.isFixed); fixed || c.uses(fromNumber) || c.uses(fromPosition) {
		l.NumberBatches(c.budget, fixed)
	}
	if l.Kind == items.None || l.Kind == items.Staged || l.Batched() {
		return nil
	}
	for _, use := range c.outs {
		if err := c.checkCollisions(use); err != nil {
			return err
		}
	}
	return nil
}

// checkCollisions returns an error if two items would write to one path through a use of {out}.
func (c *Command) checkCollisions(use outUse) error {
	err := c.list.CheckOutputs(func(item int) string {
		member, _ := c.list.Members(item)
		return path.Clean(use.modifier.Apply(c.list.Out(item)) + c.expand(use.suffix, position{item: item, member: member}))
	}, c.mayBeShared(use))
	e, ok := errors.AsType[*sheaf.Error](err)
	isFixedName := use.modifier == modifier.Dir && !use.suffix.hasPlaceholder()
	switch {
	case !ok:
	case use.climbs():
		return e.WithHint("name a file that tasks share without {out}, or give each task a name of its own")
	case isFixedName && strings.Contains(e.Error(), "would both write"):
		return e.WithHint("for a file that tasks share, name its real path without {out}, or print to stdout and redirect the run; " +
			"otherwise write {out} without a modifier")
	}
	return err
}

// mayBeShared reports whether several items may have one value for a use of {out}, because it is a directory or only a part of a path.
func (c *Command) mayBeShared(use outUse) bool {
	suffix := use.suffix.String()
	if !use.complete || strings.HasSuffix(suffix, "/") || c.repeats(use.suffix) {
		return true
	}
	if use.modifier != modifier.Dir {
		return false
	}
	isBelow := func(other outUse) bool { // as after mkdir
		return other.modifier == modifier.Dir && strings.HasPrefix(other.suffix.String(), suffix+"/")
	}
	return suffix == "" || slices.ContainsFunc(c.outs, isBelow)
}

// isFixed reports whether the path is more than the directory {out}, and has no other placeholder that sets it apart within that.
func (u outUse) isFixed() bool {
	suffix := u.suffix.String()
	extendsName := suffix != "" && suffix[0] != '/'
	namesOneFile := strings.Trim(suffix, "/") != "" && !u.suffix.hasPlaceholder()
	return extendsName || namesOneFile
}
