package jobspec

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/sheaf-run/agent/sheaf"
)

// document reads an entire jobspec: variables, locals and the first job. It returns the other job blocks, of at most limit in all.
func (d *decoder) document(body *hclsyntax.Body, opts Options, limit int) (_ *sheaf.Job, others []*hclsyntax.Block) {
	file := &block{decoder: d, kind: "a jobspec", body: body, knownArgs: map[string]bool{},
		knownBlocks: map[string]bool{"variable": true, "locals": true, "job": true}}
	d.ctx = d.scope(body, opts)
	job := &sheaf.Job{}
	var first *hclsyntax.Block
	for _, x := range body.Blocks {
		switch {
		case x.Type != "job":
		case first != nil && len(others)+1 < limit:
			others = append(others, x)
		case first != nil && limit > 1:
			d.report(x.DefRange(), sheaf.Invalid.New("there are too many job blocks").WithField("job").WithLimit(fmt.Sprint(limit)).
				WithHint("move some of them to another file"))
		case first != nil:
			d.report(x.DefRange(), sheaf.Invalid.New("there is a second job block").WithField("job").WithLimit("1").
				WithHint("give each job alone, in the order in which they read each other; `agent job run FILE` takes them all"))
		default:
			first = x
			b := d.block(x, "")
			if b.checkLabels(x, 1) {
				b.job(job)
			}
		}
	}
	file.reportUnknown()
	d.warnUnused(body, opts)
	if first == nil && len(d.syntaxErrorLines) == 0 {
		d.diags = append(d.diags, Diagnostic{File: d.file, Problem: sheaf.Invalid.New("there is no job block").WithField("job").
			WithHint("write job \"NAME\" { … }; `agent job init` writes an example")})
	}
	if first == nil {
		d.failedPaths["name"], d.failedPaths["task"] = true, true
	}
	return job, others
}

// job reads the job block.
func (b *block) job(j *sheaf.Job) {
	j.Name = b.label
	j.Templated = true // the defaults clear it if nothing refers to a start
	b.eachBlock("parameter", "parameters", 1, func(in *block) {
		j.Parameters = append(j.Parameters, in.parameter())
	})
	b.stringArg("type", &j.Type)
	b.stringArg("region", &j.Region)
	b.stringArg("namespace", &j.Namespace)
	b.stringListArg("datacenters", &j.Datacenters)
	b.intArg("priority", &j.Priority)
	b.intArg("count", &j.Count)
	b.durationArg("timeout", &j.Timeout)
	b.boolArg("reuse", &j.Reuse)
	b.boolArg("by_time", &j.ByTime)
	b.stringArg("isolation", &j.Isolation)
	b.boolArg("backups", &j.Backups)
	b.startTemplateMapArg("meta", &j.Meta)
	b.stringListArg("compat", &j.Compat)
	b.stringListArg("after", &j.After)
	b.intArg("keep", &j.Keep)
	b.intArg("copies", &j.Copies)
	b.boolArg("on_request", &j.OnRequest)
	b.stringArg("conda", &j.Conda)
	b.boolArg("python", &j.Python)
	b.eachBlock("input", "inputs", 1, func(in *block) {
		j.Inputs = append(j.Inputs, in.input())
	})
	b.singleBlock("split", 0, func(in *block) {
		j.Split = &sheaf.Split{}
		in.split(j.Split)
	})
	b.singleBlock("parallelism", 0, func(in *block) {
		j.Parallelism = &sheaf.Parallelism{}
		in.parallelism(j.Parallelism)
	})
	b.singleBlock("task", 1, func(in *block) { in.task(&j.Task) })
	b.eachBlock("output", "outputs", 1, func(in *block) {
		j.Outputs = append(j.Outputs, in.output())
	})
	b.singleBlock("retry", 0, func(in *block) { in.retry(&j.Retry) })
	b.singleBlock("failure", 0, func(in *block) { in.failure(&j.Failure) })
	b.eachBlock("constraint", "constraints", 0, func(in *block) {
		j.Constraints = append(j.Constraints, in.constraint())
	})
	b.eachBlock("affinity", "affinities", 0, func(in *block) {
		j.Affinities = append(j.Affinities, in.affinity())
	})
	b.singleBlock("publish", 0, func(in *block) {
		j.Publish = &sheaf.Publish{}
		in.startTemplateArg("to", &j.Publish.To)
		in.boolArg("latest", &j.Publish.Latest)
		in.boolArg("direct", &j.Publish.Direct)
		var outputs []string
		if in.stringListArg("outputs", &outputs); outputs != nil {
			j.Publish.Outputs = &outputs
		}
		in.reportUnknown()
	})
	inherited := b.shell(j, nil) // it sets the paths at which a reduce reads
	b.attachSheet(j)
	b.singleBlock("reduce", 1, func(in *block) { in.reduce(j, inherited) })
	b.singleBlock("multiregion", 0, func(in *block) {
		j.Multiregion = &sheaf.Multiregion{}
		in.multiregion(j.Multiregion)
	})
	b.singleBlock("periodic", 0, func(in *block) {
		j.Periodic = &sheaf.Periodic{}
		in.periodic(j.Periodic)
	})
	b.singleBlock("trigger", 0, func(in *block) {
		j.Trigger = &sheaf.Trigger{}
		in.trigger(j.Trigger)
	})
	b.eachBlock("notify", "notify", 0, func(in *block) {
		j.Notify = append(j.Notify, in.notify())
	})
	b.reportUnknown()
}

// job checks an entire job.
func (c *checker) job(j *sheaf.Job) {
	c.jobSplit, c.hasWorkspace = j.Split, j.Task.Workspace != nil
	c.name("name", "job", j.Name)
	if j.Type == "service" {
		c.fail("type", `type "service" is not a kind of job here: a job ends`, "",
			`write type = "batch"; use another scheduler for long-running services`)
	} else {
		c.oneOf("type", "type", j.Type, sheaf.JobBatch, sheaf.JobOps)
	}
	if j.Region != "" {
		c.name("region", "region", j.Region)
	}
	c.name("namespace", "namespace", j.Namespace)
	c.datacenters(j.Datacenters)
	if j.Type == sheaf.JobOps {
		c.ops(j)
	}
	c.intValue("priority", "priority", j.Priority)
	switch {
	case j.Split != nil && j.Count != 0:
		c.fail("count", "count and split exclude each other", "", "leave one of them out: split makes the partitions from the files")
	case j.Split == nil && j.Type != sheaf.JobOps:
		c.intValue("count", "count", j.Count)
	}
	c.timeout("timeout", j.Timeout)
	c.oneOf("isolation", "isolation", j.Isolation, sheaf.IsolationPartition, sheaf.IsolationRun)
	c.meta(j.Meta)
	for i, s := range j.Compat {
		c.oneOf(fmt.Sprintf("compat[%d]", i), "compat", s, "bacalhau")
	}
	for i, s := range j.After {
		c.name(fmt.Sprintf("after[%d]", i), "job or run", s)
	}
	if j.Keep != 0 {
		c.intValue("keep", "keep", j.Keep)
	}
	if j.Copies != 0 {
		c.intValue("copies", "copies", j.Copies)
	}
	c.notify(j.Notify)
	c.inputs(j)
	c.inputRegions(j)
	if j.Split != nil {
		c.split(j)
	}
	if j.Parallelism != nil {
		c.parallelism(j.Parallelism)
	}
	c.task("task", &j.Task)
	c.software(j)
	c.workDir("task", &j.Task, j.Outputs)
	c.cwd("task", &j.Task, j.Outputs)
	c.workspace(j)
	c.worker(j)
	c.outputs("outputs", j.Outputs)
	c.overlap(j)
	c.retry(&j.Retry)
	c.maxMemory(j)
	c.failure(&j.Failure)
	c.placement(j)
	c.lifecycleBlocks(j)
}

func (c *checker) datacenters(names []string) {
	if len(names) == 0 {
		c.fail("datacenters", "datacenters is empty, so no node is eligible", "", `write ["*"] for all, or leave it out`)
	}
	for i, n := range names {
		if path := fmt.Sprintf("datacenters[%d]", i); strings.ContainsAny(n, `*?[\`) {
			c.datacenterGlob(path, n)
		} else {
			c.name(path, "datacenter", n)
		}
	}
}

func (c *checker) datacenterGlob(field, pattern string) {
	_, err := path.Match(pattern, "")
	if err != nil || len(pattern) > maxGlobName || strings.ContainsAny(pattern, "/\x00") {
		c.fail(field, fmt.Sprintf("datacenter %s is not a valid glob", quoted(pattern)), "",
			`write a name in which * stands for any characters, as in "eu-*"`)
	}
}

// maxGlobName is longer than the name of any datacenter.
const maxGlobName = 128

func (c *checker) meta(meta map[string]string) {
	for _, key := range slices.Sorted(maps.Keys(meta)) {
		if key == "" {
			c.fail("meta", "a key of meta is empty", "", "give it a name")
		}
		c.noNUL("meta."+key, "a key of meta", key)
		c.noNUL("meta."+key, "meta."+key, meta[key])
	}
}

// job writes the job block.
func (w *writer) job(j *sheaf.Job) {
	j = j.DetachSheet()
	w.open("job", j.Name)
	w.templated = j.Templated
	w.stringArg("type", j.Type, sheaf.JobBatch)
	w.stringArg("region", j.Region, "")
	w.stringArg("namespace", j.Namespace, defaultNamespace)
	if !slices.Equal(j.Datacenters, allDatacenters) {
		w.stringListArg("datacenters", j.Datacenters)
	}
	w.intArg("priority", j.Priority, defaultPriority)
	if j.Split == nil && j.Type != sheaf.JobOps {
		w.intArg("count", j.Count, 1)
	}
	w.durationArg("timeout", j.Timeout, 0)
	w.boolArg("reuse", j.Reuse, false)
	w.boolArg("by_time", j.ByTime, false)
	w.stringArg("isolation", j.Isolation, defaultIsolation(j))
	w.boolArg("backups", j.Backups, defaultBackups(j))
	w.stringMapArg("meta", j.Meta, w.quoteStartTemplate)
	w.stringListArg("compat", j.Compat)
	w.stringListArg("after", j.After)
	w.intArg("keep", j.Keep, 0)
	w.intArg("copies", j.Copies, 0)
	w.boolArg("on_request", j.OnRequest, false)
	w.stringArg("conda", j.Conda, "")
	w.boolArg("python", j.Python, false)
	w.parameters(j.Parameters)
	for _, in := range j.Inputs {
		w.input(in)
	}
	if j.Split != nil {
		w.split(j.Split)
	}
	if j.Parallelism != nil {
		w.parallelism(j.Parallelism)
	}
	inherited := w.taskOrShell(j, j, nil)
	for _, out := range j.Outputs {
		w.output(out)
	}
	w.retry(j.Retry)
	w.failure(j.Failure)
	w.placement(j)
	w.lifecycleBlocks(j, inherited)
	for _, n := range j.Notify {
		w.notify(n)
	}
	w.close()
}
