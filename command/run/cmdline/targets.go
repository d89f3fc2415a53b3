package cmdline

import (
	"slices"

	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/internal/shellscript"
)

// IsCommandList reports whether the items are scripts.
func (c *Command) IsCommandList() bool {
	_, ok := c.commandColumn()
	return ok
}

// Targets returns a function that lists the files to which the task of a member redirects output, other than those in {out}.
func (c *Command) Targets() func(member int) []shellscript.Field {
	if column, ok := c.commandColumn(); ok {
		return func(member int) []shellscript.Field {
			fields := shellscript.Fields(c.list.Values(member)[column], c.getenv)
			return slices.DeleteFunc(fields, func(f shellscript.Field) bool { return !f.Written || f.Text == "tee" })
		}
	}
	var fields []shellscript.Field
	paths := c.expandPaths(func(f shellscript.Field) bool {
		if f.Written {
			fields = append(fields, f)
		}
		return f.Written
	})
	return func(member int) (targets []shellscript.Field) {
		for i, path := range paths {
			if f := fields[i]; !slices.ContainsFunc(path, func(p part) bool { return p.source == fromOut }) {
				f.Text = c.expand(path, position{item: c.list.Item(member), member: member, shown: true})
				targets = append(targets, f)
			}
		}
		return targets
	}
}

// AppendedOuts returns the final paths of the files in {out} that tasks append to before they name them in any other way.
func (c *Command) AppendedOuts(plan *items.Plan) (files []string) {
	var appends []bool
	paths := c.expandPaths(func(f shellscript.Field) bool {
		appends = append(appends, f.Appended)
		return true
	})
	seen := map[string]bool{}
	for i, path := range paths {
		first := !seen[path.String()]
		if seen[path.String()] = true; !first || !appends[i] || len(path) == 0 || path[0].source != fromOut {
			continue
		}
		for partition := range plan.Len() {
			item := int(plan.Items(partition)[0])
			member, _ := c.list.Members(item)
			files = append(files, c.expand(path, position{item: item, member: member, outDir: c.list.OutDir(), shown: true}))
		}
	}
	return files
}
