package level

import (
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// ForJob returns the level that a job requires, and the feature that requires it. Older versions would ignore that feature.
func ForJob(j *sheaf.Job) (required int, feature string) {
	feature = regionalFeature(j)
	if feature != "" {
		return Shares, feature
	}
	if slices.ContainsFunc(j.Tasks(), func(t *sheaf.Task) bool { return t.IsContainer() && t.Config[sheaf.ShellArgument] != nil }) {
		return Scripts, "jobs with shell in an image"
	}
	if sheaf.RefersToAny(&j.Task, func(name string) bool { return slices.Contains(sheaf.RelativeReferences, name) }) {
		return Relative, "jobs with ${item.rel_path}, ${item.rel_dir} or ${item.rel_stem}"
	}
	if usesGoogle(j) {
		return Buckets, "gs:// URLs"
	}
	feature = chainsFeature(j)
	if feature != "" {
		return Chains, feature
	}
	if j.Split != nil && j.Split.SkipHidden {
		return Hidden, "splits with skip_hidden"
	}
	if slices.ContainsFunc(j.Tasks(), hasImagesSetting) {
		return Images, "containers with writable_root, cwd or a cleared entrypoint"
	}
	if slices.ContainsFunc(j.Tasks(), func(t *sheaf.Task) bool { return sheaf.RefersTo(t, workdir.SlotReference) }) {
		return Listings, "commands with {%}"
	}
	if j.Split != nil && j.Split.Listed != nil {
		return Listings, "runs on objects that the command has listed"
	}
	if slices.ContainsFunc(j.Tasks(), func(t *sheaf.Task) bool { return t.Trace != nil }) {
		return Traces, "tasks that set trace"
	}
	for _, t := range j.Tasks() {
		if t.AwaitBackground {
			return Teams, "tasks with shell or await_background"
		}
		if slices.ContainsFunc(t.Files, func(f sheaf.JobFile) bool { return !f.Modified.IsZero() }) {
			return Teams, "files with a modification time"
		}
	}
	if j.Task.Checkpoint || j.Reduce != nil && j.Reduce.Task.Checkpoint {
		return Pools, "tasks with a checkpoint"
	}
	for _, t := range j.Tasks() {
		if t.Driver == "containerd" && (t.Workspace != nil || len(t.Resources.Unlimited) > 0) {
			return Pools, "containers with a workspace or unlimited resources"
		}
	}
	feature = travelFeature(j)
	if feature != "" {
		return Travel, feature
	}
	feature = commandsFeature(j)
	if feature != "" {
		return Commands, feature
	}
	feature = recoveryFeature(j)
	if feature != "" {
		return Recovery, feature
	}
	feature = startsFeature(j)
	if feature != "" {
		return Starts, feature
	}
	feature = itemsFeature(j)
	if feature != "" {
		return Items, feature
	}
	if j.Multiregion != nil {
		return Regions, "runs over several regions"
	}
	return First, ""
}

// regionalFeature names a feature of the job that requires [Shares], or returns "".
func regionalFeature(j *sheaf.Job) string {
	switch {
	case j.ReadsLatest():
		return "inputs with latest"
	case slices.ContainsFunc(j.Inputs, func(in sheaf.Input) bool { return j.Task.IsLibraryPath(in.Mount) && sheaf.IsSystemDir(in.Mount) }):
		return "modules with an input at /lib or /usr"
	case j.Publish.IsSelective():
		return "jobs that publish only some outputs"
	case j.Templated &&
		slices.ContainsFunc(j.StartReferences(), func(r sheaf.StartReference) bool { return r.Name == sheaf.RegionReference }):
		return "jobs with ${job.region}"
	case j.Multiregion != nil && j.Reuse:
		return "runs over several regions with reuse"
	case j.Multiregion != nil && SharesFeature(j) != "":
		return SharesFeature(j)
	}
	return ""
}

// SharesFeature names a feature that requires [Shares] if the job is that of a share, or returns "".
func SharesFeature(j *sheaf.Job) string {
	switch {
	case len(j.Uploads()) > 0:
		return "runs over several regions with uploads"
	case slices.ContainsFunc(j.Inputs, func(in sheaf.Input) bool { return strings.HasPrefix(in.Source, "job://") }):
		return "runs over several regions that read the results of others"
	case len(j.Broadcasts()) > 0 || j.Task.Workspace != nil:
		return "runs over several regions with broadcast inputs or a workspace"
	}
	return ""
}

// chainsFeature names a feature of the job that requires [Chains], or returns "".
func chainsFeature(j *sheaf.Job) string {
	switch {
	case j.OnRequest:
		return "jobs with on_request"
	case j.Publish != nil && j.Publish.Latest:
		return "jobs that publish latest.json"
	case slices.ContainsFunc(j.Parameters, func(p sheaf.JobParameter) bool { return p.From != "" }):
		return "parameters with from"
	}
	return ""
}

// hasImagesSetting reports whether a task requires [Images]. Older drivers reject the arguments whatever their values.
func hasImagesSetting(t *sheaf.Task) bool {
	_, setsRoot := t.Config[sheaf.WritableRootArgument]
	_, setsCwd := t.Config[sheaf.CwdArgument]
	return t.IsContainer() && (setsRoot || setsCwd) || t.ClearsEntrypoint()
}

// travelFeature names a feature of the job that requires [Travel], or returns "".
func travelFeature(j *sheaf.Job) string {
	if len(j.Uploads()) > 0 {
		return "uploads"
	}
	if j.Task.Worker != nil || j.Reduce != nil && j.Reduce.Task.Worker != nil {
		return "tasks with a worker"
	}
	if j.Task.Workspace != nil || j.Reduce != nil && j.Reduce.Task.Workspace != nil {
		return "tasks with a workspace"
	}
	if j.Task.Setup != nil || j.Reduce != nil && j.Reduce.Task.Setup != nil {
		return "tasks with a setup"
	}
	return ""
}

// commandsFeature names a feature of the job that requires [Commands], or returns "".
func commandsFeature(j *sheaf.Job) string {
	if s := j.Split; s != nil {
		switch {
		case s.Stdin:
			return "jobs with stdin"
		case s.Records == sheaf.RecordsFASTA || s.Records == sheaf.RecordsFASTQ || s.Records == sheaf.RecordsParquet:
			return "jobs with " + s.Records + " records"
		}
	}
	tasks := []*sheaf.Task{&j.Task}
	if j.Reduce != nil {
		tasks = append(tasks, &j.Reduce.Task)
	}
	for _, t := range tasks {
		if _, set := t.Config[sheaf.WorkDirArgument]; set && t.Driver == "exec" {
			return "tasks with work_dir"
		}
		if len(t.Resources.Unlimited) > 0 {
			return "tasks with unlimited resources"
		}
	}
	if len(j.Broadcasts()) > 0 {
		return "broadcast inputs"
	}
	if j.Retry.MaxMemory > 0 {
		return "jobs with max_memory"
	}
	if s := j.Split; s != nil && s.GroupBy != "" && !s.Each && s.Records == "" &&
		sheaf.RefersToAny(&j.Task, func(name string) bool { return name == "item.key" || name == "item.number" }) {
		return "references to groups"
	}
	if j.Split.Batched() {
		return "batches of items"
	}
	if j.Split != nil &&
		sheaf.RefersToAny(&j.Task, func(name string) bool { return name == "item.paths" || sheaf.IsFirstReference(name) }) {
		return "jobs with ${item.paths} or ${partition.row.…}"
	}
	return ""
}

// recoveryFeature names a feature of the job that requires [Recovery], or returns "".
func recoveryFeature(j *sheaf.Job) string {
	if j.Trigger != nil && j.Trigger.When != "" {
		return "triggers with a marker file"
	}
	if s := j.Split; s != nil && (s.Separator != "" || s.Quotes != "") {
		return "jobs with separator or quotes"
	}
	if len(sheaf.SharedVariables(j.Split.Columns())) > 0 {
		return "tables whose columns share a variable"
	}
	return ""
}

// startsFeature names a feature of the job that requires [Starts], or returns "".
func startsFeature(j *sheaf.Job) string {
	switch {
	case j.Trigger != nil:
		return "jobs with a trigger"
	case len(j.Parameters) > 0:
		return "jobs with parameters"
	case j.Templated:
		return "jobs with ${schedule.…}"
	case j.Keep > 0:
		return "jobs with keep"
	case len(j.Notify) > 0:
		return "jobs with notify"
	}
	return ""
}

// itemsFeature names a feature of the job that requires [Items], or returns "".
func itemsFeature(j *sheaf.Job) string {
	if s := j.Split; s != nil {
		switch {
		case s.Each:
			return "jobs with each"
		case s.Rows != nil:
			return "jobs with rows"
		case len(s.Sweep) > 0:
			return "jobs with a sweep"
		case s.Records != "" || s.Header > 0:
			return "jobs with records"
		}
	}
	if j.Failure.KeepOutput {
		return "jobs with keep_output"
	}
	outputs, tasks := j.Outputs, []*sheaf.Task{&j.Task}
	if j.Reduce != nil {
		outputs, tasks = append(outputs[:len(outputs):len(outputs)], j.Reduce.Outputs...), append(tasks, &j.Reduce.Task)
	}
	for _, o := range outputs {
		if o.Path == sheaf.WorkingDir {
			return "outputs of the working directory"
		}
		if o.Header > 0 {
			return "outputs with a header"
		}
	}
	for _, t := range tasks {
		switch {
		case len(t.Files) > 0:
			return "jobs with files"
		case t.Resources.Cores > 0:
			return "jobs with cores"
		case len(t.Resources.Devices) > 0:
			return "jobs with devices"
		}
	}
	return ""
}

func usesGoogle(j *sheaf.Job) bool {
	isGoogle := func(url string) bool { return strings.HasPrefix(url, "gs://") }
	hasGoogleFile := func(t *sheaf.Task) bool {
		module, _ := t.Config["module"].(string)
		image, _ := t.Config["image"].(string)
		return isGoogle(module) || isGoogle(image)
	}
	return slices.ContainsFunc(j.Inputs, func(in sheaf.Input) bool { return isGoogle(in.Source) }) ||
		j.Publish != nil && isGoogle(j.Publish.To) || slices.ContainsFunc(j.Tasks(), hasGoogleFile)
}
