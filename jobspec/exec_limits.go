package jobspec

import (
	"fmt"
	"maps"
	"slices"

	"github.com/dustin/go-humanize"

	"github.com/sheaf-run/agent/sheaf"
)

// Linux limits on the arguments and variables that execve(2) passes to a program.
const (
	// maxExecString is the maximum length of an argument or of NAME=VALUE: 32 pages, minus the NUL at the end.
	maxExecString = 128<<10 - 1
	// maxExecTotal is the maximum total size: a quarter of the usual stack of 8 MiB.
	maxExecTotal = 2 << 20
	// execOverhead is the additional size of each argument or variable: a NUL and a pointer.
	execOverhead = 1 + 8
)

// execLimits rejects arguments and variables that are too long for the kernel. It does not count the values of
// references.
func (c *checker) execLimits(path string, t *sheaf.Task) {
	if !c.drivers[t.Driver].StartsProgram {
		return
	}
	total := 0
	check := func(path, kind, s string) {
		s, err := sheaf.Expand(s, func(string) (string, bool) { return "", true })
		if err != nil {
			return // template reports it
		}
		total += len(s) + execOverhead
		if len(s) > maxExecString {
			c.fail(path, fmt.Sprintf("%s is %s bytes long, more than Linux passes to a program", kind, humanize.Comma(int64(len(s)))),
				humanize.Comma(maxExecString)+" bytes", "put the text into a file and read that as an input")
		}
	}
	for _, name := range slices.Sorted(maps.Keys(t.Config)) {
		field := path + ".config." + name
		switch v := t.Config[name].(type) {
		case string:
			check(field, name, v)
		case []any:
			for i, x := range v {
				if s, ok := x.(string); ok {
					check(fmt.Sprintf("%s[%d]", field, i), fmt.Sprintf("%s[%d]", name, i), s)
				}
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(t.Env)) {
		check(path+".env."+name, "variable "+quoted(name), name+"="+t.Env[name])
	}
	if total > maxExecTotal {
		c.fail(path, fmt.Sprintf("the arguments and variables take %s bytes, more than Linux passes to a program",
			humanize.Comma(int64(total))),
			humanize.Comma(maxExecTotal)+" bytes", "put them into a file and read that as an input")
	}
}
