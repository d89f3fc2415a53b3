package sandbox

import (
	"cmp"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/client/secret"
	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// variables returns the templates of a task's variables, by name. Those that Sheaf sets take precedence over the job's.
func variables(run sheaf.RunID, job *sheaf.Job, n int, node Node) (map[string]string, error) {
	vars := map[string]string{
		"SHEAF_PARTITION_INDEX": "${partition.index}",
		"SHEAF_EXECUTION_ID":    "${execution.id}",
		"SHEAF_ATTEMPT":         "${attempt}",
		"SHEAF_PARTITION_COUNT": strconv.Itoa(n),
		"SHEAF_JOB_ID":          sheaf.EscapeTemplate(string(run)),
		"SHEAF_JOB_NAME":        sheaf.EscapeTemplate(job.Name),
		"SHEAF_JOB_TYPE":        sheaf.EscapeTemplate(job.Type),
		"SHEAF_NAMESPACE":       sheaf.EscapeTemplate(job.Namespace),
		"SHEAF_REGION":          sheaf.EscapeTemplate(node.Region),
		"SHEAF_NODE_ID":         sheaf.EscapeTemplate(string(node.NodeID)),
		"SHEAF_NODE_NAME":       sheaf.EscapeTemplate(node.NodeName),
		"SHEAF_DATACENTER":      sheaf.EscapeTemplate(node.Datacenter),
	}
	if job.Split != nil && job.Split.Columns() == nil {
		vars["SHEAF_SHARD_FILE"] = path.Join(ShardMount, stage.ShardName)
	}
	if job.Task.Checkpoint {
		vars[sheaf.CheckpointVariable] = sheaf.CheckpointMount
	}
	addItem(vars, job)
	if err := addPaths(vars, job); err != nil {
		return nil, err
	}
	for name, value := range job.Task.Env {
		setDefault(vars, name, value)
	}
	showWhole(vars)
	if job.Task.IsShellInImage() {
		setDefault(vars, "TMPDIR", "/tmp")
	}
	if len(job.Task.WorkingFiles()) > 0 {
		setDefault(vars, noBytecode, "1")
	}
	if slices.Contains(job.Compat, "bacalhau") {
		for alias, name := range bacalhau {
			setDefault(vars, alias, vars[name])
		}
	}
	return vars, nil
}

func setDefault(vars map[string]string, name, value string) {
	if _, set := vars[name]; !set {
		vars[name] = value
	}
}

// addPaths adds a variable for each input, output and secret file.
func addPaths(vars map[string]string, job *sheaf.Job) (err error) {
	for _, in := range job.Inputs {
		if !inWorkspace(job.Task.Workspace, in.Name) {
			err = cmp.Or(err, addPath(vars, "SHEAF_INPUT_", "input", in.Name, in.Mount))
		}
	}
	for _, out := range job.Outputs {
		err = cmp.Or(err, addPath(vars, "SHEAF_OUTPUT_", "output", out.Name, out.Path))
	}
	for _, s := range job.Task.Secrets {
		if s.File != "" {
			err = cmp.Or(err, addPath(vars, secret.FileVariable, "secret", s.Name, s.File))
		}
	}
	return err
}

func addPath(vars map[string]string, prefix, kind, name, p string) error {
	v := prefix + sheaf.VariableName(name)
	if _, exists := vars[v]; exists {
		return sheaf.Invalid.Errorf("two %ss share the variable %s", kind, v).WithField(kind).WithHint("rename one of them")
	}
	vars[v] = sheaf.EscapeTemplate(p)
	return nil
}

// showWhole numbers the partitions as those of a larger job, if the job asks for that. A resumed `agent run` runs only some of its items,
// but its tasks must see the same index and count as at first.
func showWhole(vars map[string]string) {
	index, count := vars["SHEAF_WHOLE_INDEX"], vars["SHEAF_WHOLE_COUNT"]
	if index == "" || count == "" {
		return
	}
	delete(vars, "SHEAF_WHOLE_INDEX")
	delete(vars, "SHEAF_WHOLE_COUNT")
	vars["SHEAF_PARTITION_INDEX"] = index
	vars["SHEAF_PARTITION_COUNT"] = count
	vars["SHEAF_JOB_PARTITION"] = "${partition.index}"
}

// noBytecode keeps Python from writing files next to the modules that travel with a job: the working directory may be an
// output.
const noBytecode = "PYTHONDONTWRITEBYTECODE"

// bacalhau maps the variables of images made for Bacalhau to their equivalents here.
var bacalhau = map[string]string{
	"BACALHAU_PARTITION_INDEX": "SHEAF_PARTITION_INDEX",
	"BACALHAU_PARTITION_COUNT": "SHEAF_PARTITION_COUNT",
	"BACALHAU_JOB_ID":          "SHEAF_JOB_ID",
	"BACALHAU_JOB_NAME":        "SHEAF_JOB_NAME",
	"BACALHAU_JOB_NAMESPACE":   "SHEAF_NAMESPACE",
	"BACALHAU_JOB_TYPE":        "SHEAF_JOB_TYPE",
	"BACALHAU_EXECUTION_ID":    "SHEAF_EXECUTION_ID",
	"BACALHAU_NODE_ID":         "SHEAF_NODE_ID",
}

// HostPaths changes the variables that hold paths in the task to the paths on the host, for tasks that see
// the host's files.
func HostPaths(env []string, mounts []*driverpb.Mount) {
	for i, e := range env {
		name, value, _ := strings.Cut(e, "=")
		if !holdsPath(name) {
			continue
		}
		for _, m := range mounts {
			if value == m.GetTarget() {
				env[i] = name + "=" + m.GetSource()
			} else if rest, ok := strings.CutPrefix(value, m.GetTarget()+"/"); ok {
				env[i] = name + "=" + path.Join(m.GetSource(), rest)
			}
		}
	}
}

func holdsPath(variable string) bool {
	if variable == "SHEAF_SHARD_FILE" || variable == sheaf.CheckpointVariable {
		return true
	}
	prefixes := []string{"SHEAF_INPUT_", "SHEAF_OUTPUT_", secret.FileVariable}
	return slices.ContainsFunc(prefixes, func(prefix string) bool { return strings.HasPrefix(variable, prefix) })
}
