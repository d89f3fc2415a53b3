package sheaf

import (
	"maps"
	"slices"
	"time"
)

// Task is the program that runs for each partition.
type Task struct {
	Name   string `json:"name"`   // for people
	Driver string `json:"driver"` // "exec", "wasm", "containerd", or another that the nodes have
	// according to the driver's ConfigSchema: string, []any of string, map of string, float64, bool
	Config      map[string]any    `json:"config,omitempty"`
	Env         map[string]string `json:"env,omitempty"`         // variables of the task
	Secrets     []TaskSecret      `json:"secrets,omitempty"`     // that it may read
	Files       []JobFile         `json:"files,omitempty"`       // embedded in the job
	Timeout     Duration          `json:"timeout,omitempty"`     // of one attempt; 0 means none
	KillSignal  string            `json:"kill_signal,omitempty"` // asks it to stop; default: SIGTERM
	KillTimeout Duration          `json:"kill_timeout"`          // after which it is killed; default: 5s
	Checkpoint  bool              `json:"checkpoint,omitempty"`  // see CheckpointVariable
	Network     string            `json:"network"`               // NetworkNone, NetworkHost or NetworkBridge
	// NetworkStated says that a container's NetworkNone is no default. Pods cannot enforce it, and take such a task only if their pool
	// allows that.
	NetworkStated bool      `json:"network_stated,omitempty"`
	Resources     Resources `json:"resources"`

	Workspace *Workspace `json:"workspace,omitempty"`
	Worker    *Worker    `json:"worker,omitempty"`
	Setup     *Setup     `json:"setup,omitempty"`

	// AwaitBackground delays the end of the task until its background processes have exited.
	AwaitBackground bool `json:"await_background,omitempty"`
	// KillsBackground stands for a stated await_background = false: they are killed when the program exits.
	KillsBackground bool `json:"-"`
	// AwaitBriefly waits a minute for them, and then fails the task. Servers set it if await_background is not stated.
	AwaitBriefly bool `json:"await_briefly,omitempty"`
	// Trace, if false, turns off the tracing of the files that an exec task of a job with reuse uses.
	Trace *bool `json:"trace,omitempty"`
}

// IsTraced reports whether the task allows tracing.
func (t *Task) IsTraced() bool { return t.Trace == nil || *t.Trace }

// IsLibraryPath reports whether the task is a module, and a path is where interpreters look for their library. A module has no system
// that an input there would hide.
func (t *Task) IsLibraryPath(p string) bool {
	return t.Driver == "wasm" && (PathWithin(p, "/lib") || PathWithin(p, "/usr"))
}

// JobFile is a file that is embedded in the job. The task finds it in its working directory.
type JobFile struct {
	Path       string `json:"path"`                 // relative, clean
	Data       []byte `json:"data"`                 // the content, in base64; required without Source
	Executable bool   `json:"executable,omitempty"` // it can be run
	Template   bool   `json:"template,omitempty"`   // a start fills in ${param.…} and ${schedule.…}
	// Source is the URL of an upload that has the content at Path, instead of Data. SHA256 is then the content's digest, in hex.
	Source string `json:"source,omitempty"`
	SHA256 string `json:"sha256,omitempty"` // of the content of Source
	// Modified is the modification time that the task sees; default: the start of 2000. Reuse does not compare it.
	Modified time.Time `json:"modified,omitzero"`
}

// Resources are the resources that one execution needs, or that a node has.
type Resources struct {
	CPU     int      `json:"cpu"`               // MHz
	Cores   int      `json:"cores,omitempty"`   // as many cores of the node; replaces CPU
	Memory  Size     `json:"memory"`            // default of a task: 128MiB
	Disk    Size     `json:"disk"`              // in addition to the shard's bytes
	Pids    int      `json:"pids"`              // processes and threads
	Devices []Device `json:"devices,omitempty"` // such as GPUs
	// Unlimited names the resources that are only reserved, and that a task may exceed: "memory", "disk" or "pids".
	Unlimited []string `json:"unlimited,omitempty"`
	// Unstated names the amounts that are only defaults: "cpu", "memory", "disk" or "pids". They are reserved like others, but the node
	// measures what the tasks need. An amount that differs from its default is stated, whatever this list says.
	Unstated []string `json:"unstated,omitempty"`
}

// Limits returns the resources with 0 for those that are unlimited.
func (r Resources) Limits() Resources {
	for _, name := range r.Unlimited {
		switch name {
		case "memory":
			r.Memory = 0
		case "disk":
			r.Disk = 0
		case "pids":
			r.Pids = 0
		}
	}
	return r
}

// WorkDirArgument is the argument in the config of the driver exec that makes a task run in place, in an existing directory.
const WorkDirArgument = "work_dir"

// Device requests a number of devices of a kind.
type Device struct {
	Name   string `json:"name"`             // "nvidia.com/gpu"
	Count  int    `json:"count"`            // for each task
	Memory string `json:"memory,omitempty"` // condition on the memory of each, such as ">= 40GiB"
	Model  string `json:"model,omitempty"`  // part of the model's name
	Mixed  bool   `json:"mixed,omitempty"`  // they may be of different models
}

// ConfigSchema describes the `config` block of a driver, so that a jobspec can be checked without the driver.
type ConfigSchema struct {
	Driver     string
	Attributes []ConfigAttribute
	Open       bool // an external driver: only the driver itself knows its arguments
	// StartsProgram marks a driver whose tasks are programs that the kernel starts. The kernel limits the length of
	// their arguments and variables.
	StartsProgram bool
}

// ConfigAttribute is an argument of a driver's config block.
type ConfigAttribute struct {
	Name     string
	Kind     ConfigKind
	Required bool
	// URL marks the location of a module or image. A relative path is resolved against the jobspec's directory and
	// becomes a file:// URL.
	URL bool
	Doc string // one line for the reference documentation
}

// ConfigKind is the type of a driver's argument.
type ConfigKind string

// Kinds of driver arguments.
const (
	ConfigString  ConfigKind = "string"
	ConfigStrings ConfigKind = "list(string)"
	ConfigMap     ConfigKind = "map(string)"
	ConfigNumber  ConfigKind = "number"
	ConfigBool    ConfigKind = "bool"
)

// Texts returns the strings of a task's config and env.
func (t *Task) Texts() []string {
	strs := slices.Collect(maps.Values(t.Env))
	var add func(v any)
	add = func(v any) {
		switch v := v.(type) {
		case string:
			strs = append(strs, v)
		case []any:
			for _, x := range v {
				add(x)
			}
		case map[string]any:
			for _, x := range v {
				add(x)
			}
		}
	}
	add(t.Config)
	return strs
}
