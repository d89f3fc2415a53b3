package jobspec

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// task reads a task block.
func (b *block) task(t *sheaf.Task) {
	t.Name = b.label
	b.stringArg("driver", &t.Driver)
	b.singleBlock("config", 0, func(in *block) { in.config(t.Driver, &t.Config) })
	b.templateMapArg("env", &t.Env)
	b.eachBlock("secret", "secrets", 1, func(in *block) { t.Secrets = append(t.Secrets, in.secret()) })
	b.eachBlock("file", "files", 1, func(in *block) { t.Files = append(t.Files, in.file()) })
	b.singleBlock("worker", 0, func(in *block) { t.Worker = in.worker() })
	b.singleBlock("workspace", 0, func(in *block) { t.Workspace = in.workspace() })
	b.singleBlock("setup", 0, func(in *block) { in.setup(t, b) })
	b.durationArg("timeout", &t.Timeout)
	b.stringArg("kill_signal", &t.KillSignal)
	b.durationArg("kill_timeout", &t.KillTimeout)
	b.boolArg("checkpoint", &t.Checkpoint)
	b.boolArg("await_background", &t.AwaitBackground)
	b.traceArg(t)
	b.stringArg("network", &t.Network)
	getsImage := b.forImage && (t.Driver == "" || t.Driver == "exec")
	t.NetworkStated = t.Network == sheaf.NetworkNone && (t.IsContainer() || getsImage)
	b.singleBlock("resources", 0, func(in *block) { in.resources(&t.Resources) })
	b.reportUnknown()
}

// killSignals lists the signals that may be sent to stop a task.
var killSignals = []string{"SIGTERM", "SIGINT", "SIGQUIT", "SIGHUP", "SIGKILL", "SIGABRT", "SIGALRM", "SIGUSR1", "SIGUSR2", "SIGWINCH"}

func (c *checker) task(path string, t *sheaf.Task) {
	if t.Name == "" && t.Driver == "" {
		c.fail(path, "there is no task", "", `write task "NAME" { … } with a driver and its config`)
		return
	}
	c.name(path+".name", "task", t.Name)
	if t.Driver == "" {
		c.fail(path+".driver", "driver is missing", "", didYouMean("", slices.Collect(maps.Keys(c.drivers))))
	}
	c.config(path+".config", t.Driver, t.Config)
	c.env(path+".env", t.Env)
	c.execLimits(path, t)
	c.secrets(path+".secrets", t)
	c.files(path+".files", t.Files)
	c.setup(path+".setup", t)
	c.timeout(path+".timeout", t.Timeout)
	c.oneOf(path+".kill_signal", "kill_signal", t.KillSignal, killSignals...)
	c.duration(path+".kill_timeout", "kill_timeout", t.KillTimeout, minKillTimeout, MaxDelay)
	c.checkpoint(path, t)
	c.oneOf(path+".network", "network", t.Network, sheaf.NetworkNone, sheaf.NetworkHost, sheaf.NetworkBridge)
	c.resources(path+".resources", &t.Resources)
	if !runsProcesses(t) && len(t.Resources.Unlimited) > 0 {
		c.fail(path+".resources.unlimited", fmt.Sprintf("driver %s does not support unlimited", quoted(t.Driver)), "",
			"use exec, or raise the limits")
	}
	if t.AwaitBackground && !canAwait(t) {
		c.fail(path+".await_background", "await_background needs exec or a container, and no worker", "", "leave it out")
	}
	if t.Driver == "wasm" && len(t.Resources.Devices) > 0 {
		c.fail(path+".resources.devices[0]", "driver \"wasm\" does not support devices", "",
			"use exec or containerd, or leave out the device block")
	}
}

// runsProcesses reports whether a task is a process of Linux, on the host or in a container.
func runsProcesses(t *sheaf.Task) bool {
	return t.Driver == "exec" || t.IsContainer()
}

func canAwait(t *sheaf.Task) bool { return runsProcesses(t) && t.Worker == nil }

// traceArg reads the argument trace. Its default is left out of the job.
func (b *block) traceArg(t *sheaf.Task) {
	traced := true
	b.boolArg("trace", &traced)
	if !traced {
		t.Trace = &traced
	}
}

// awaitByDefault lets a task wait for its background processes, as those of `agent run` do.
func awaitByDefault(prefix string, t *sheaf.Task, isSet func(path string) bool) {
	if !isSet(prefix + "await_background") {
		t.AwaitBackground = canAwait(t)
	}
}

// checkpoint checks a task that continues from checkpoints. That of a reduce would outlive the outputs from which it was computed.
func (c *checker) checkpoint(path string, t *sheaf.Task) {
	_, set := t.Env[sheaf.CheckpointVariable]
	switch {
	case !t.Checkpoint:
	case path != "task":
		c.fail(path+".checkpoint", "a reduce cannot have a checkpoint", "", "leave it out, or make the reduce a job of its own")
	case set:
		c.fail(path+".env."+sheaf.CheckpointVariable, "env name "+quoted(sheaf.CheckpointVariable)+" is reserved: checkpoint sets it", "",
			"leave it out")
	}
}

// cwd checks the working directory of a container. Each other way to give it one excludes that.
func (c *checker) cwd(path string, t *sheaf.Task, outputs []sheaf.Output) {
	dir, set := t.Config[sheaf.CwdArgument].(string)
	path += ".config." + sheaf.CwdArgument
	switch {
	case !set || !t.IsContainer():
	case !strings.HasPrefix(dir, "/") && !strings.HasPrefix(dir, "${"):
		c.fail(path, fmt.Sprintf("cwd %s is not absolute", quoted(dir)), "", `write it from the container's root, as in "/app"`)
	case t.Workspace != nil || t.Config[sheaf.WorkDirArgument] != nil:
		c.fail(path, "cwd cannot be used together with a workspace or work_dir", "", "leave out one of them")
	case slices.ContainsFunc(outputs, func(o sheaf.Output) bool { return o.Path == sheaf.WorkingDir }):
		c.fail(path, "cwd cannot be used together with -collect or another output of the working directory", "",
			"name an output at that path instead")
	}
}

// workDir checks a task that runs in place. Nothing may be created in its directory, or collected from it.
func (c *checker) workDir(path string, t *sheaf.Task, outputs []sheaf.Output) {
	dir, set := t.Config[sheaf.WorkDirArgument].(string)
	path += ".config." + sheaf.WorkDirArgument
	switch {
	case !set || t.Driver != "exec" && t.Driver != "apptainer":
	case dir != "." && !strings.HasPrefix(dir, "/") && !strings.HasPrefix(dir, "${"):
		c.fail(path, fmt.Sprintf("work_dir %s is not absolute", quoted(dir)), "", `write it from the root, as in "/data/project"`)
	case len(t.WorkingFiles()) > 0:
		c.fail(path, "work_dir cannot be used together with files that travel with the job", "",
			"put the files into that directory, or leave out work_dir")
	case slices.ContainsFunc(outputs, func(o sheaf.Output) bool { return o.Path == sheaf.WorkingDir }):
		c.fail(path, "work_dir cannot be used together with an output of the working directory", "",
			`give the output another path, such as "/out", or leave out work_dir`)
	}
}

// reservedVariables lists the variables that every task has.
var reservedVariables = []string{
	"SHEAF_PARTITION_INDEX", "SHEAF_PARTITION_COUNT", "SHEAF_JOB_ID", "SHEAF_JOB_NAME", "SHEAF_JOB_TYPE", "SHEAF_NAMESPACE", "SHEAF_REGION",
	"SHEAF_EXECUTION_ID", "SHEAF_ATTEMPT", "SHEAF_NODE_ID", "SHEAF_NODE_NAME", "SHEAF_DATACENTER", "SHEAF_SHARD_FILE",
}

func (c *checker) env(path string, env map[string]string) {
	for _, key := range slices.Sorted(maps.Keys(env)) {
		field := path + "." + key
		if key == "" {
			field = path
		}
		c.envName(field, key)
		c.template(path+"."+key, env[key])
	}
}

// envName checks the name of a task's variable.
func (c *checker) envName(path, name string) {
	switch {
	case name == "":
		c.fail(path, "a name of env is empty", "", "give it a name")
	case strings.ContainsFunc(name, func(r rune) bool { return r == '=' || r < 0x21 || r == 0x7f }):
		c.fail(path, fmt.Sprintf("env name %s contains a space, an = or a control character", quoted(name)), "",
			"write letters, digits and _")
	case isTaskVariable(name), c.isItemVariable(name):
		c.fail(path, fmt.Sprintf("env name %s is reserved: every task has it", quoted(name)), "", "choose another name")
	}
}

// taskSettings writes the content of a task block. The driver, config and env are those of stated, which is t unless shell implies them.
func (w *writer) taskSettings(j *sheaf.Job, t, stated *sheaf.Task) {
	isShort := stated != t
	w.stringArg("driver", stated.Driver, "")
	if len(stated.Config) > 0 {
		w.open("config", "")
		for _, name := range slices.Sorted(maps.Keys(stated.Config)) {
			w.arg(name, w.configValue(stated.Config[name]))
		}
		w.close()
	}
	w.stringMapArg("env", stated.Env, quoteTemplate)
	for _, x := range t.Secrets {
		w.secret(x)
	}
	w.files(t.Files)
	w.setup(t.Setup)
	w.worker(t.Worker)
	w.workspace(t.Workspace)
	w.durationArg("timeout", t.Timeout, 0)
	w.stringArg("kill_signal", t.KillSignal, defaultKillSignal)
	w.durationArg("kill_timeout", t.KillTimeout, defaultKillTimeout)
	w.boolArg("checkpoint", t.Checkpoint, false)
	w.boolArg("await_background", t.AwaitBackground, isShort && canAwait(t) || t.KillsBackground)
	w.boolArg("trace", t.IsTraced(), true)
	network := sheaf.NetworkNone
	if isShort && t.IsContainer() {
		network = sheaf.NetworkHost
	}
	if t.NetworkStated || t.Network != network {
		w.arg("network", quote(t.Network))
	}
	w.resources(j, t)
}
