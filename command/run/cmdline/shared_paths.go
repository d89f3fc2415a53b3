package cmdline

import (
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/internal/shellscript"
)

// maxSharedPaths bounds the results of SharedPaths for one word of the command.
const maxSharedPaths = 1000

// condition matches a script in which only some tasks may reach a redirection.
var condition = regexp.MustCompile(`\|\||\]\s*&&|\b(if|case|test)\s`)

var (
	// isolation matches a script whose tasks may each have their own directory, or take turns.
	isolation = regexp.MustCompile(`\b(cd|pushd|flock)\b`)
	removal   = regexp.MustCompile(`\brm\s([^;|&()\n]*)`)
)

// isScratch reports whether a script removes a path that is the same file for all tasks.
func isScratch(script, path string) bool {
	return !strings.Contains(path, "{") && !isolation.MatchString(script) &&
		slices.ContainsFunc(removal.FindAllStringSubmatch(script, -1), func(m []string) bool {
			return slices.ContainsFunc(strings.Fields(m[1]), func(arg string) bool { return strings.Trim(arg, `"'`) == path })
		})
}

// SharedPath is a path that the tasks of two items name.
type SharedPath struct {
	Path          string
	First, Second int  // the items
	Scratch       bool // each task writes it with > and removes it
}

// SharedPaths returns the paths that the command derives from several items, such as res/{/}, and its fixed targets of > if there are
// several tasks. Those that it appends to are left out.
func (c *Command) SharedPaths(plan *items.Plan) (shared []SharedPath) {
	compact := strings.NewReplacer(" ", "", `"`, "", "'", "")
	command := compact.Replace(strings.Join(c.Typed(), ""))
	counts := func(text string) bool {
		text = compact.Replace(text)
		return !strings.HasPrefix(text, "/dev/") && !strings.Contains(command, ">>"+text) && !strings.Contains(command, "tee-a"+text)
	}
	if c.script != nil && plan.Len() > 1 && !condition.MatchString(c.typed[c.script.index].String()) {
		for _, field := range shellscript.Fields(c.typed[c.script.index].String(), c.getenv) {
			if field.Written && !field.Appended && counts(field.Text) {
				shared = append(shared, SharedPath{field.Text, int(plan.Items(0)[0]), int(plan.Items(1)[0]),
					isScratch(c.typed[c.script.index].String(), field.Text)})
			}
		}
	}
	isUnique := func(p part) bool { return p.source == fromNumber || p.isPath() && c.list.Kind == items.Files }
	for _, w := range c.namedWords() {
		if slices.ContainsFunc(w, isUnique) || !counts(strings.TrimSuffix(w.String(), "/.")) {
			continue
		}
		owners, limit := map[uint64]int32{}, len(shared)+maxSharedPaths // -1 once a path is in shared
		for item := 0; item < c.list.Len() && len(shared) < limit; item++ {
			for member, end := c.list.Members(item); member < end; member++ {
				path := filepath.Clean(c.expand(w, position{item: item, member: member, shown: true}))
				hash := xxh3.HashString(path)
				if owner, taken := owners[hash]; !taken {
					owners[hash] = int32(item)
				} else if owner >= 0 && int(owner) != item {
					shared, owners[hash] = append(shared, SharedPath{path, int(owner), item, false}), -1
				}
			}
		}
	}
	return shared
}
