package jobspec

import (
	"fmt"

	"github.com/sheaf-run/agent/sheaf"
)

// output reads an output block.
func (b *block) output() sheaf.Output {
	out := sheaf.Output{Name: b.label}
	b.pathArg("path", &out.Path)
	b.stringArg("merge", &out.Merge)
	b.stringArg("on_conflict", &out.OnConflict)
	b.intArg("header", &out.Header)
	b.boolArg("allow_empty", &out.AllowEmpty)
	b.boolArg("intermediate", &out.Intermediate)
	b.reportUnknown()
	return out
}

func (c *checker) outputs(path string, outputs []sheaf.Output) {
	if len(outputs) > maxBlocks {
		c.fail(path, fmt.Sprintf("there are %d outputs", len(outputs)), fmt.Sprint(maxBlocks),
			"put files that belong together below one output")
	}
	var names []string
	for i, out := range outputs {
		field := fmt.Sprintf("%s[%d]", path, i)
		c.name(field+".name", "output", out.Name)
		c.outputPath(field+".path", out.Path, outputs[:i])
		c.oneOf(field+".merge", "merge", out.Merge, sheaf.MergeUnion, sheaf.MergeConcat, sheaf.MergeNone)
		c.oneOf(field+".on_conflict", "on_conflict", out.OnConflict, sheaf.ConflictError, sheaf.ConflictRename, sheaf.ConflictLast)
		if out.OnConflict != sheaf.ConflictError && out.Merge != sheaf.MergeUnion && out.Merge != "" {
			c.fail(field+".on_conflict", fmt.Sprintf("on_conflict has no effect with merge %s, which has no conflicts", quoted(out.Merge)),
				"",
				`leave it out, or write merge = "union"`)
		}
		if out.Header != 0 {
			c.intValue(field+".header", "header", out.Header)
		}
		if out.Header != 0 && out.Merge != sheaf.MergeConcat {
			c.fail(field+".header", fmt.Sprintf("header has no effect with merge %s, which joins no files", quoted(out.Merge)), "",
				`leave it out, or write merge = "concat"`)
		}
		names = append(names, out.Name)
	}
	c.unique(path, "output", names)
	c.uniqueVariables(path, "output", names)
}

func (w *writer) output(out sheaf.Output) {
	w.open("output", out.Name)
	w.stringArg("path", out.Path, "")
	w.stringArg("merge", out.Merge, sheaf.MergeUnion)
	w.stringArg("on_conflict", out.OnConflict, sheaf.ConflictError)
	w.headerArg(out.Header, out.NoHeader)
	w.boolArg("allow_empty", out.AllowEmpty, out.NeedsFiles)
	w.boolArg("intermediate", out.Intermediate, false)
	w.close()
}
