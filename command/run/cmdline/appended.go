package cmdline

import (
	"github.com/sheaf-run/agent/command/run/items"
	"github.com/sheaf-run/agent/jobspec/shellscript"
)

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
		seen[path.String()] = true
		if !first || !appends[i] || len(path) == 0 || path[0].source != fromOut {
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
