package sandbox

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/client/secret"
	"github.com/sheaf-run/agent/data/stage"
	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
)

// ShardMount is the directory in which a task finds its shard file. Images leave this path alone.
const ShardMount = "/run/sheaf"

// Node describes the node to its executions.
type Node struct {
	NodeID     sheaf.NodeID
	NodeName   string
	Region     string
	Datacenter string
	Attributes map[string]string // of the node
}

// Task is a run's task, ready for a driver.
type Task struct {
	config         template
	constantConfig []byte // the config of every execution, if it has no reference that differs
	raw            []byte // the config with its references
	env            []template
	constantEnv    []string // env entries that are the same for all, at their index in env; "" for others

	items       bool // each partition has an item
	columns     int  // number of values of that item, if it is a row
	tuples      bool // the item is a tuple of files
	batched     bool // a partition may have several items
	groupColumn int  // the column by which rows are grouped, or -1

	workspace          *sheaf.Workspace // nil if there is none
	files, dirs, stdin []template       // its paths

	request *requestTemplate // nil without a worker
}

// Compile compiles the task of a run of n partitions. Unknown references are Invalid errors, and so are two
// names that give the same variable.
func Compile(run sheaf.RunID, job *sheaf.Job, n int, node Node) (*Task, error) {
	lookup := func(name string) (string, bool) {
		switch name {
		case "partition.count":
			return strconv.Itoa(n), true
		case "job.id":
			return string(run), true
		case "job.name":
			return job.Name, true
		case "node.name":
			return node.NodeName, true
		}
		if attr, ok := strings.CutPrefix(name, "node.attr."); ok {
			return node.Attributes[attr], true
		}
		return "", false
	}
	refs := &resolver{fixed: lookup, known: job.References(), columns: job.Split.Columns(), split: job.Split}
	t := &Task{tuples: job.Split.TupleInputs() != nil, items: len(refs.known) > len(sheaf.References), columns: len(refs.columns)}
	t.batched, t.groupColumn = job.Split.Batched(), -1
	if t.batched {
		t.groupColumn = slices.Index(refs.columns, job.Split.GroupBy)
	}
	var err error
	if t.raw, err = marshalConfig(job.Task.Config); err != nil {
		return nil, fmt.Errorf("write config of task %q: %w", job.Task.Name, err)
	}
	if t.config, err = refs.compileJSON(t.raw); err != nil {
		return nil, fmt.Errorf("config of task %q: %w", job.Task.Name, err)
	}
	if t.config.constant() {
		t.constantConfig = t.config.appendTo(nil, nil)
	}
	if err := t.compileWorkspace(job.Task.Workspace, refs); err != nil {
		return nil, fmt.Errorf("workspace of task %q: %w", job.Task.Name, err)
	}
	vars := map[string]string{
		"SHEAF_PARTITION_INDEX": "${partition.index}",
		"SHEAF_EXECUTION_ID":    "${execution.id}",
		"SHEAF_ATTEMPT":         "${attempt}",
	}
	for name, v := range map[string]string{
		"SHEAF_PARTITION_COUNT": strconv.Itoa(n),
		"SHEAF_JOB_ID":          string(run),
		"SHEAF_JOB_NAME":        job.Name,
		"SHEAF_JOB_TYPE":        job.Type,
		"SHEAF_NAMESPACE":       job.Namespace,
		"SHEAF_REGION":          node.Region,
		"SHEAF_NODE_ID":         string(node.NodeID),
		"SHEAF_NODE_NAME":       node.NodeName,
		"SHEAF_DATACENTER":      node.Datacenter,
	} {
		vars[name] = sheaf.EscapeTemplate(v)
	}
	if job.Split != nil && refs.columns == nil {
		vars["SHEAF_SHARD_FILE"] = path.Join(ShardMount, stage.ShardName)
	}
	if job.Task.Checkpoint {
		vars[sheaf.CheckpointVariable] = sheaf.CheckpointMount
	}
	addItem(vars, job.Split)
	for _, in := range job.Inputs {
		if inWorkspace(job.Task.Workspace, in.Name) {
			continue
		}
		if err := addPath(vars, "SHEAF_INPUT_", "input", in.Name, in.Mount); err != nil {
			return nil, err
		}
	}
	for _, out := range job.Outputs {
		if err := addPath(vars, "SHEAF_OUTPUT_", "output", out.Name, out.Path); err != nil {
			return nil, err
		}
	}
	for _, x := range job.Task.Secrets {
		if x.File == "" {
			continue
		}
		if err := addPath(vars, secret.FileVariable, "secret", x.Name, x.File); err != nil {
			return nil, err
		}
	}
	for name, v := range job.Task.Env {
		if _, sheafName := vars[name]; !sheafName {
			vars[name] = v
		}
	}
	showWhole(vars)
	if _, set := vars[noBytecode]; !set && len(job.Task.WorkingFiles()) > 0 {
		vars[noBytecode] = "1"
	}
	if slices.Contains(job.Compat, "bacalhau") {
		for alias, sheafName := range bacalhau {
			if _, exists := vars[alias]; !exists {
				vars[alias] = vars[sheafName]
			}
		}
	}
	if err := t.setEnv(vars, refs); err != nil {
		return t, err
	}
	return t, t.compileWorker(job, refs)
}

// showWhole gives the tasks of a job that is a part of some work, such as a resumed `agent run`, their place in the whole.
func showWhole(vars map[string]string) {
	index, count := vars["SHEAF_WHOLE_INDEX"], vars["SHEAF_WHOLE_COUNT"]
	if index == "" || count == "" {
		return
	}
	delete(vars, "SHEAF_WHOLE_INDEX")
	delete(vars, "SHEAF_WHOLE_COUNT")
	vars["SHEAF_PARTITION_INDEX"], vars["SHEAF_PARTITION_COUNT"], vars["SHEAF_JOB_PARTITION"] = index, count, "${partition.index}"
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

func addPath(vars map[string]string, prefix, kind, name, p string) error {
	v := prefix + sheaf.VariableName(name)
	if _, exists := vars[v]; exists {
		return sheaf.Invalid.Errorf("two %ss share the variable %s", kind, v).WithField(kind).WithHint("rename one of them")
	}
	vars[v] = sheaf.EscapeTemplate(p)
	return nil
}

func (t *Task) setEnv(vars map[string]string, refs *resolver) error {
	names := make([]string, 0, len(vars))
	for name := range vars {
		names = append(names, name)
	}
	slices.Sort(names)
	for _, name := range names {
		if name == "" || strings.ContainsAny(name, "=\x00") {
			return sheaf.Invalid.Errorf("%q is not a valid variable name", name).WithField("env")
		}
		c, err := refs.compile(name + "=" + vars[name])
		if err != nil {
			return fmt.Errorf("variable %s: %w", name, err)
		}
		t.env = append(t.env, c)
		fixed := ""
		if c.constant() {
			fixed = string(c.appendTo(nil, nil))
		}
		t.constantEnv = append(t.constantEnv, fixed)
	}
	return nil
}

// HostPaths changes the variables that hold paths in the task to the paths on the host, for tasks that see
// the host's files.
func HostPaths(env []string, mounts []*driverpb.Mount) {
	for i, e := range env {
		name, value, _ := strings.Cut(e, "=")
		if name != "SHEAF_SHARD_FILE" && name != sheaf.CheckpointVariable && !strings.HasPrefix(name, "SHEAF_INPUT_") &&
			!strings.HasPrefix(name, "SHEAF_OUTPUT_") &&
			!strings.HasPrefix(name, secret.FileVariable) {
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

// Raw returns the config as JSON with its references unexpanded.
func (t *Task) Raw() []byte { return t.raw }

// Expand returns the config and the environment of one execution. The config may be shared with other
// executions: do not change it.
func (t *Task) Expand(partition, attempt uint32, id string, item Item) (config []byte, env []string) {
	v := t.values(partition, attempt, id, item)
	config = t.constantConfig
	if config == nil {
		config = t.config.appendTo(make([]byte, 0, t.config.size+64), &v)
	}
	env = make([]string, len(t.env))
	var buf [256]byte
	for i, f := range t.constantEnv {
		if f == "" {
			f = string(t.env[i].appendTo(buf[:0], &v))
		}
		env[i] = f
	}
	return config, env
}

func (t *Task) values(partition, attempt uint32, id string, item Item) values {
	v := values{index: strconv.FormatUint(uint64(partition), 10), execution: id, attempt: strconv.FormatUint(uint64(attempt), 10),
		workDir: cmp.Or(item.WorkDir, ".")}
	if t.items {
		v.number, v.item = strconv.FormatUint(uint64(partition)+1, 10), item
	}
	return v
}

func marshalConfig(config map[string]any) ([]byte, error) {
	if len(config) == 0 {
		return []byte("{}"), nil
	}
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	if err := enc.Encode(config); err != nil {
		return nil, err
	}
	return bytes.TrimSuffix(b.Bytes(), []byte("\n")), nil
}
