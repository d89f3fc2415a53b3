package sandbox

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/jobspec/shellscript"
	"github.com/sheaf-run/agent/sheaf"
)

// ShardMount is the directory in which a task finds its shard file. Images leave this path alone.
const ShardMount = "/run/sheaf"

// Node describes the node to its executions.
type Node struct {
	IsPod      bool
	IsCheckout bool // the task runs from a script, for which nothing moves its inputs and outputs into the working directory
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

	items       bool  // each partition has an item
	columns     int   // number of values of that item, if it is a row
	tuples      bool  // the item is a tuple of files
	batched     bool  // a partition may have several items
	hasItem     bool  // the first column is the item
	keyColumns  []int // those of ${item.key}; nil for all
	hasMixed    bool  // a column may have several values
	pathColumns []int // see sheaf.Listed

	inputMounts map[string]string // by the names of the inputs

	workspace          *sheaf.Workspace // nil if there is none
	files, dirs, stdin []template       // its paths

	request *requestTemplate    // nil without a worker
	script  *shellscript.Launch // nil unless the task is a shell
	hasDirs bool                // see [Task.NamedDirs]
}

// Compile compiles the task of a run of n partitions. Unknown references are Invalid errors, and so are two
// names that give the same variable.
func Compile(run sheaf.RunID, job *sheaf.Job, n int, node Node) (*Task, error) {
	refs := &resolver{fixed: fixedReferences(run, job, n, node), known: job.References(), columns: job.Split.Columns(), split: job.Split}
	t := &Task{
		items:       len(refs.known) > len(sheaf.References),
		columns:     len(refs.columns),
		tuples:      job.Split.TupleInputs() != nil,
		batched:     job.Split.Batched(),
		hasItem:     job.Split.HasItem(),
		hasMixed:    job.IsDownstream() && job.Split.From.Key != nil,
		inputMounts: map[string]string{},
	}
	for _, in := range job.Inputs {
		t.inputMounts[in.Name] = in.Mount
	}
	if t.hasMixed || job.Split.GroupColumns() != nil {
		for _, name := range job.Split.Key() {
			t.keyColumns = append(t.keyColumns, slices.Index(refs.columns, name))
		}
	}
	if job.Split != nil && job.Split.Listed != nil {
		for i, name := range refs.columns {
			if slices.Contains(job.Split.Listed.Paths, name) {
				t.pathColumns = append(t.pathColumns, i)
			}
		}
	}
	var err error
	var config map[string]any
	hasDirs := !node.IsCheckout && canHaveDirs(job, node)
	config, t.script = launchConfig(&job.Task, hasDirs)
	t.hasDirs = t.script != nil && hasDirs
	if t.raw, err = marshalConfig(config); err != nil {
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
	vars, err := variables(run, job, n, node)
	if err != nil {
		return nil, err
	}
	if err := t.setEnv(vars, refs); err != nil {
		return t, err
	}
	return t, t.compileWorker(job, refs)
}

// fixedReferences returns the lookup of the references that are the same in all executions of a run on a node.
func fixedReferences(run sheaf.RunID, job *sheaf.Job, n int, node Node) func(name string) (string, bool) {
	return func(name string) (string, bool) {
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
}

func (t *Task) setEnv(vars map[string]string, refs *resolver) error {
	for _, name := range slices.Sorted(maps.Keys(vars)) {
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
	if t.hasMixed {
		env = slices.DeleteFunc(env, func(entry string) bool {
			name, value, _ := strings.Cut(entry, "=")
			return sheaf.IsMixed(value) && (name == "SHEAF_ITEM" || strings.HasPrefix(name, "SHEAF_ROW_"))
		})
	}
	return config, env
}

func (t *Task) values(partition, attempt uint32, id string, item Item) values {
	v := values{index: strconv.FormatUint(uint64(partition), 10), execution: id, attempt: strconv.FormatUint(uint64(attempt), 10),
		workDir: cmp.Or(item.WorkDir, "."), slot: item.Slot}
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
