package jobspec

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/cron"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/schemes"
)

// The blocks that control a run's lifecycle: when it starts, and what happens to its outputs.

// reduce reads a reduce block: a task with its own outputs. Its shell gets the image of inherited, which may be nil.
func (b *block) reduce(j *sheaf.Job, inherited *sheaf.Task) {
	r := &sheaf.Reduce{Name: b.label}
	j.Reduce = r
	b.singleBlock("task", 1, func(in *block) { in.task(&r.Task) })
	b.eachBlock("output", "outputs", 1, func(in *block) { r.Outputs = append(r.Outputs, in.output()) })
	reducing := j.Reducing()
	b.shell(reducing, inherited)
	r.Task, r.Outputs = reducing.Task, reducing.Outputs
	b.reportUnknown()
}

// periodic reads the periodic block.
func (b *block) periodic(p *sheaf.Periodic) {
	b.stringArg("cron", &p.Cron)
	b.stringArg("time_zone", &p.TimeZone)
	b.boolArg("prohibit_overlap", &p.ProhibitOverlap)
	b.stringArg("overlap", &p.Overlap)
	b.stringArg("catch_up", &p.CatchUp)
	b.reportUnknown()
}

// reduce checks a reduce together with its job: the reduce reads the job's outputs at their original paths, and its
// own outputs are next to them in the result.
func (c *checker) reduce(j *sheaf.Job) {
	if len(j.Outputs) == 0 {
		c.fail("reduce", "there is nothing to reduce: the job has no outputs", "", "add an output to the job")
	}
	for i, o := range j.Reduce.Outputs {
		path := fmt.Sprintf("reduce.outputs[%d]", i)
		for _, x := range j.Reducing().Inputs {
			if x.Name == o.Name && o.Name != "" {
				c.fail(path+".name", "the job also has an output "+quoted(o.Name)+", and the result contains both", "",
					"give it another name")
			}
			if !isMountPath(x.Mount) || !isMountPath(o.Path) { // other errors are reported separately
				continue
			}
			if sheaf.PathWithin(x.Mount, o.Path) || sheaf.PathWithin(o.Path, x.Mount) {
				c.fail(path+".path",
					quoted(o.Path)+" overlaps "+quoted(x.Mount)+", where the reduce reads the job's output "+quoted(x.Name),
					"", "choose another path")
			}
		}
	}
}

func (c *checker) lifecycleBlocks(j *sheaf.Job) {
	if j.Publish != nil {
		c.publish(j)
	}
	if r := j.Reduce; r != nil {
		c.name("reduce.name", "reduce", r.Name)
		c.task("reduce.task", &r.Task)
		c.workDir("reduce.task", &r.Task, r.Outputs)
		c.cwd("reduce.task", &r.Task, r.Outputs)
		c.outputs("reduce.outputs", r.Outputs)
		c.reduce(j)
	}
	if j.Multiregion != nil {
		c.multiregion(j)
	}
	if p := j.Periodic; p != nil {
		c.periodic(p)
	}
	if t := j.Trigger; t != nil {
		c.trigger(t, j.Inputs)
	}
	if j.OnRequest && (j.Periodic != nil || j.Trigger != nil) {
		c.fail("on_request", "on_request is for a job without a periodic or trigger block", "",
			"leave it out: a request can start any standing job")
	}
}

// publish checks the destination of the result. A job without outputs cannot have one.
func (c *checker) publish(j *sheaf.Job) {
	dst := j.Publish.To
	c.locationURL("publish.to", "to", dst)
	_, isForeign := schemes.LookupForeign(dst)
	switch kind := scheme(dst); {
	case isForeign: // reported above
	case kind != "" && !schemes.IsBucket(dst) && kind != "file" && kind != "car":
		c.fail("publish.to", fmt.Sprintf("results cannot be published to %s://", kind), "s3://, gs://, file:// or car://",
			`write to = "s3://BUCKET/PREFIX"`)
	case kind == "car" && strings.Contains(dst, "#"):
		c.fail("publish.to", fmt.Sprintf("to %s contains a #", quoted(dst)), "a directory", "write # as %23")
	case kind == "car" && strings.HasSuffix(strings.TrimSuffix(dst, "/"), ".car"):
		c.fail("publish.to", fmt.Sprintf("to is %s, but each run writes its own CAR file", quoted(dst)), "a directory",
			"write the directory for these files")
	case schemes.IsBucket(dst) && keyLen(dst) > maxPublishPrefix(j):
		c.fail("publish.to", fmt.Sprintf("the prefix in to is %d bytes long, and the names of the result's objects follow it", keyLen(dst)),
			fmt.Sprintf("%d bytes", maxPublishPrefix(j)), "shorten it")
	case j.Publish.Direct && kind != "" && !schemes.IsBucket(dst):
		c.fail("publish.direct", "direct applies only to buckets", "", "publish to s3:// or gs://, or leave direct out")
	case len(j.Outputs) == 0:
		c.fail("publish", "there is no output to publish", "", "add an output block, or leave publish out")
	case j.Publish.IsSelective():
		c.publishedOutputs(j)
	}
}

// publishedOutputs checks the list of the outputs to publish.
func (c *checker) publishedOutputs(j *sheaf.Job) {
	var known []string
	for _, o := range j.Results() {
		known = append(known, o.Name)
	}
	switch {
	case len(*j.Publish.Outputs) == 0:
		c.fail("publish.outputs", "outputs is empty", "", "name the outputs to publish, or leave publish out")
	case j.Publish.Direct:
		c.fail("publish.outputs", "direct sends all outputs to the bucket, so outputs cannot hold any back", "", "leave direct out")
	}
	for i, name := range *j.Publish.Outputs {
		if !slices.Contains(known, name) {
			c.fail(fmt.Sprintf("publish.outputs[%d]", i), "the job has no output "+quoted(name), "", didYouMean(name, known))
		}
	}
}

// maxPublishPrefix returns the maximum length in bytes of a prefix in a bucket, so that the names of the result's objects
// fit after it.
func maxPublishPrefix(j *sheaf.Job) int {
	run := min(len(j.Name)+len("-0123456789"), sheaf.MaxNameLen)
	return sheaf.MaxKeyLen - len("/") - run - len("/1/files.jsonl")
}

// keyLen returns the length of the key in the URL of a bucket.
func keyLen(dst string) int {
	u, err := url.Parse(dst)
	if err != nil { // reported as a separate error
		return 0
	}
	return len(strings.Trim(u.Path, "/"))
}

func (c *checker) periodic(p *sheaf.Periodic) {
	var invalid *sheaf.Error
	if _, err := cron.Parse(p.Cron, p.TimeZone); errors.As(err, &invalid) {
		c.errs = append(c.errs, invalid)
	}
	if p.Overlap != "" {
		c.oneOf("periodic.overlap", "overlap", p.Overlap, sheaf.OverlapAllow, sheaf.OverlapSkip, sheaf.OverlapReplace)
	}
	if p.ProhibitOverlap && p.Overlap != "" && p.Overlap != sheaf.OverlapSkip {
		c.fail("periodic.overlap", fmt.Sprintf("overlap is %s, and prohibit_overlap is true", quoted(p.Overlap)), "",
			"leave prohibit_overlap out")
	}
	if p.CatchUp != "" {
		c.oneOf("periodic.catch_up", "catch_up", p.CatchUp, sheaf.CatchUpNone, sheaf.CatchUpLast, sheaf.CatchUpAll)
	}
}

func (w *writer) lifecycleBlocks(j *sheaf.Job, inherited *sheaf.Task) {
	if j.Publish != nil {
		w.open("publish", "")
		w.startTemplateArg("to", j.Publish.To)
		w.boolArg("latest", j.Publish.Latest, false)
		w.boolArg("direct", j.Publish.Direct, false)
		if j.Publish.IsSelective() {
			w.stringListArg("outputs", *j.Publish.Outputs)
		}
		w.close()
	}
	if r := j.Reduce; r != nil {
		w.open("reduce", r.Name)
		w.taskOrShell(j, j.Reducing(), inherited)
		for _, out := range r.Outputs {
			w.output(out)
		}
		w.close()
	}
	if j.Multiregion != nil {
		w.multiregion(j.Multiregion)
	}
	if p := j.Periodic; p != nil {
		w.open("periodic", "")
		w.stringArg("cron", p.Cron, "")
		w.stringArg("time_zone", p.TimeZone, "")
		w.boolArg("prohibit_overlap", p.ProhibitOverlap, false)
		w.stringArg("overlap", p.Overlap, "")
		w.stringArg("catch_up", p.CatchUp, "")
		w.close()
	}
	if j.Trigger != nil {
		w.trigger(j.Trigger)
	}
}
