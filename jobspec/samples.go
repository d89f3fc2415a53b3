package jobspec

import (
	"fmt"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// rowFiles checks the files that the rows name in an input.
func (c *checker) rowFiles(path string, j *sheaf.Job, in sheaf.Input) {
	switch path += ".files"; {
	case len(in.FileList()) == 0:
		return
	case !j.Split.HasRows() || j.Split.Listed != nil:
		c.fail(path, "files needs a split with rows, a sweep or from", "", `add split { rows = "samples.csv" }`)
		return
	case in.Broadcast || j.Split.IsFrom(in.Name):
		c.fail(path, "files cannot be used in an input that is broadcast, or named in from", "", "leave one of them out")
	case j.Task.Workspace != nil:
		c.fail(path, "files cannot be used with a workspace", "", "leave one of them out")
	}
	for i, entry := range in.FileList() {
		field := fmt.Sprintf("%s[%d]", path, i)
		names, _ := sheaf.TemplateReferences(entry) // template reports the error
		if other := slices.IndexFunc(names, func(name string) bool { return !strings.HasPrefix(name, "row.") }); other >= 0 {
			c.fail(field, fmt.Sprintf("files cannot refer to ${%s}", hclReference(names[other])), "", "name a column, as in ${row.NAME}")
			continue
		}
		c.template(field, entry)
	}
}

// from reads the inputs whose jobs give a split its partitions: one name, or a list.
func (b *block) from(s *sheaf.Split) {
	if names := b.stringOrList("from"); names != nil {
		s.From = &sheaf.From{Inputs: names}
	}
}

// from checks what a downstream job says by itself.
func (c *checker) from(j *sheaf.Job) {
	const field = "split.from"
	f := j.Split.From
	switch {
	case f == nil:
		return
	case len(f.Inputs) == 0:
		c.fail(field, "from names no input", "", `write from = "INPUT"`)
	case j.Task.Workspace != nil:
		c.fail(field, "from cannot be used with a workspace", "", "leave one of them out")
	case len(f.Columns) == 0 && !c.allowUnreadFiles:
		c.fail(field, "from needs the job that writes its input", "", "put both jobs into one file, and run that with `agent job run`")
	}
	for _, name := range f.Key {
		if !slices.Contains(f.Columns, name) && !slices.Contains(j.Split.GroupColumns(), name) { // the split reports those
			c.fail(field, fmt.Sprintf("the key %s is not among the columns", quoted(name)), "", "submit the file with all stages")
		}
	}
	var names []string
	for _, in := range j.Inputs {
		names = append(names, in.Name)
		if _, _, isResult := sheaf.CutResult(in.Source); j.Split.IsFrom(in.Name) && (!isResult || in.Broadcast) {
			c.fail(field, fmt.Sprintf("from names input %s, which is broadcast or not the output of a job", quoted(in.Name)), "",
				`name an input with source = "job://JOB/OUTPUT"`)
		}
	}
	for i, name := range f.Inputs {
		if slices.Index(f.Inputs, name) < i {
			c.fail(field, "from names input "+quoted(name)+" twice", "", "keep one")
		} else if !slices.Contains(names, name) {
			c.fail(field, "the job has no input "+quoted(name), "", didYouMean(name, names))
		}
	}
}

// Upstream returns the jobs, among those of a file, that write the inputs of a job's from. They are in the order of these inputs.
func Upstream(job *sheaf.Job, all []*sheaf.Job) (upstream []*sheaf.Job) {
	for _, in := range job.Inputs {
		name, _, _ := sheaf.CutResult(in.Source)
		if i := slices.IndexFunc(all, func(j *sheaf.Job) bool { return j.Name == name }); i >= 0 && job.Split.IsFrom(in.Name) {
			upstream = append(upstream, all[i])
		}
	}
	return upstream
}

// FirstStage returns the job whose split makes the first rows of a job: that job itself, unless it is downstream of others.
func FirstStage(job *sheaf.Job, all []*sheaf.Job) *sheaf.Job {
	if upstream := Upstream(job, all); len(upstream) > 0 {
		return FirstStage(upstream[0], all)
	}
	return job
}

// checkUpstream checks that a job can have the partitions of the jobs that it names, which are sorted already.
func (s *jobSorter) checkUpstream(b jobBlock) {
	fail := func(hint, format string, args ...any) {
		s.fail(b, "split.from", sheaf.Invalid.Errorf(format, args...).WithHint(hint))
	}
	first := FirstStage(b.Job, s.sorted)
	for _, in := range b.Inputs {
		name, output, _ := sheaf.CutResult(in.Source)
		up, isInFile := s.byName[name]
		switch {
		case !b.Split.IsFrom(in.Name) || len(s.diags) > 0:
		case !isInFile:
			fail("add its job block to the file, or split the input with a glob", "from needs job %s in the same file", quoted(name))
		case !slices.ContainsFunc(up.Outputs, func(o sheaf.Output) bool { return o.Name == output }):
			fail("read it without from", "output %s of job %s is that of a reduce, which has no partitions", quoted(output), quoted(name))
		case up.Type == sheaf.JobOps || up.Split.HasRows() && up.Split.Batched() && up.Split.GroupBy == "":
			fail("split the input with a glob", "from cannot follow job %s: it has batches of rows, or runs on all nodes", quoted(name))
		case b.Multiregion != nil && len(first.InputsIn("")) < len(first.Inputs):
			fail("leave out multiregion", "the names of the files of job %s would leave their regions", quoted(first.Name))
		case up.Publish != nil && up.Publish.Direct:
			fail("leave out direct", "from cannot follow job %s, which keeps its outputs only in a bucket", quoted(name))
		case FirstStage(up.Job, s.sorted) != first:
			fail("read one of them without from, or let one follow the other", "jobs %s and %s have different rows",
				quoted(first.Name), quoted(FirstStage(up.Job, s.sorted).Name))
		}
	}
	if first != b.Job && first.Split != nil && first.Split.Sheet != nil && b.Task.TakesWholeRow() {
		fail(wholeRowHint, "%s", wholeRowProblem)
	}
	if first == b.Job || first.Split.HasRows() {
		return
	}
	known := downstreamItems(first.Split)
	sheaf.RefersToAny(&b.Task, func(name string) bool {
		isUnknown := strings.HasPrefix(name, "item.") && !slices.Contains(known, name)
		if isUnknown {
			fail("write INPUT/* for the files; known are "+strings.Join(known, ", "),
				"${%s} has no value after job %s", name, quoted(first.Name))
		}
		return isUnknown
	})
}

// renameIntermediates lets samples write equal names to the intermediate outputs that only later stages read. Any other reader would miss
// the renamed files.
func (s *jobSorter) renameIntermediates(b jobBlock) {
	for i, out := range b.Outputs {
		_, isStated := b.positions[fmt.Sprintf("outputs[%d].on_conflict", i)]
		readsWhole := func(reader *sheaf.Job) bool {
			return slices.ContainsFunc(reader.Inputs, func(in sheaf.Input) bool {
				return in.Source == sheaf.ResultURL(b.Name, out.Name) && !reader.Split.IsFrom(in.Name)
			})
		}
		isPrivate := out.Intermediate && b.Reduce == nil && b.Publish == nil && !slices.ContainsFunc(s.sorted, readsWhole)
		if isPrivate && !isStated && out.Merge == sheaf.MergeUnion {
			b.Outputs[i].OnConflict = sheaf.ConflictRename
		}
	}
}

// downstreamItems returns the references to the item that downstream jobs have, if the first has this split without rows. It may be nil.
func downstreamItems(s *sheaf.Split) []string {
	switch {
	case s == nil || s.Combine != nil && s.Combine.Kind != "join" && s.Combine.Kind != "group":
	case s.GroupBy != "" || s.Combine != nil:
		return []string{"item.number", "item.key"}
	case s.BatchSize == 1:
		return append([]string{"item.number", "item.name", "item.name_stem"}, sheaf.RelativeReferences...)
	}
	return []string{"item.number"}
}
