package bacalhau

import (
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// mhzPerCore is the assumed speed of a core, because Bacalhau counts cores.
const mhzPerCore = 1000

func (c *converter) task(v *yamlValue) {
	t := &c.job.Task
	name := v.get("Name")
	t.Name = c.validName(name)
	if t.Name == "" {
		t.Name = "main"
	}
	c.meta(v.get("Meta"))
	c.inputs(v.get("InputSources"))
	c.env(v.get("Env"))
	c.engine(v.get("Engine"))
	c.outputs(v.get("ResultPaths"))
	c.publisher(v.get("Publisher"))
	c.resources(v.get("Resources"))
	c.network(v.get("Network"))
	c.timeouts(v.get("Timeouts"))
	c.noteUnused(v)
}

func (c *converter) engine(v *yamlValue) {
	t := &c.job.Task
	p := v.get("Params")
	switch kind := v.get("Type"); strings.ToLower(kind.scalar("")) {
	case "docker":
		t.Driver = "containerd"
		t.Config = map[string]any{"image": sheaf.EscapeTemplate(qualifyImage(p.get("Image").scalar(""))),
			sheaf.WritableRootArgument: true} // as in Docker
		if p.get("Image").scalar("") == "" {
			c.fail(p.get("Image"), sheaf.Invalid, "name the image", "the docker engine has no Image")
		}
		c.arguments("entrypoint", p.get("Entrypoint"))
		c.arguments("args", p.get("Parameters"))
		for _, s := range p.get("EnvironmentVariables").stringList() {
			key, value, _ := strings.Cut(s, "=")
			c.variable(p.get("EnvironmentVariables"), key, value)
		}
		if dir := p.get("WorkingDirectory"); dir.scalar("") != "" {
			t.Config[sheaf.CwdArgument] = sheaf.EscapeTemplate(dir.scalar(""))
		}
	case "wasm":
		t.Driver = "wasm"
		t.Config = map[string]any{}
		c.module(p.get("EntryModule"))
		c.arguments("args", p.get("Parameters"))
		variables := p.get("EnvironmentVariables")
		c.env(variables)
		if f := p.get("EntryPoint"); !oneOf(f.scalar("_start"), "_start", "") {
			c.note(f, "a module always starts at _start: build it as a command")
		}
		if m := p.get("ImportModules"); len(m.list()) > 0 {
			c.note(m, "a module imports nothing but WASI: link these into it")
		}
	default:
		c.fail(kind, sheaf.Unsupported, "docker and wasm can be converted", "the engine is %q", kind.scalar(""))
	}
	c.noteUnused(p)
	c.noteUnused(v)
}

// qualifyImage returns the full reference of an image, because short names exist only in Docker.
func qualifyImage(s string) string {
	first, rest, found := strings.Cut(s, "/")
	switch {
	case s == "":
		return ""
	case !found:
		return "docker.io/library/" + s
	case !strings.ContainsAny(first, ".:") && first != "localhost":
		return "docker.io/" + first + "/" + rest
	}
	return s
}

func (c *converter) arguments(name string, v *yamlValue) {
	var list []any
	for _, s := range v.stringList() {
		list = append(list, sheaf.EscapeTemplate(s))
	}
	if list != nil {
		c.job.Task.Config[name] = list
	}
}

func (c *converter) env(v *yamlValue) {
	m := c.stringMap(v)
	for _, key := range slices.Sorted(maps.Keys(m)) {
		c.variable(v, key, m[key])
	}
}

func (c *converter) variable(v *yamlValue, name, s string) {
	if host, ok := strings.CutPrefix(s, "env:"); ok {
		c.note(v, "%s was to come from the node's variable %s: write a `secret` block instead, and store it with `agent secret put`",
			name, host)
		return
	}
	if strings.HasPrefix(strings.ToUpper(name), "BACALHAU_") {
		c.note(v, "%s is given to every task: left out", name)
		return
	}
	if c.job.Task.Env == nil {
		c.job.Task.Env = map[string]string{}
	}
	c.job.Task.Env[name] = sheaf.EscapeTemplate(s)
}

// resources converts cores to megahertz, and sizes to bytes.
func (c *converter) resources(v *yamlValue) {
	r := &c.job.Task.Resources
	if cpu := v.get("CPU"); cpu.scalar("") != "" {
		if cores, ok := cores(cpu.scalar("")); ok {
			r.CPU = max(1, int(math.Round(cores*mhzPerCore)))
			c.note(cpu, "cpu is in MHz here: a core was taken for %d", mhzPerCore)
		} else {
			c.fail(cpu, sheaf.Invalid, `write "0.5" or "500m"`, "%q is not a number of cores", cpu.scalar(""))
		}
	}
	for key, to := range map[string]*sheaf.Size{"Memory": &r.Memory, "Disk": &r.Disk} {
		s := v.get(key)
		if s.scalar("") == "" {
			continue
		}
		size, err := parseSize(s.scalar(""))
		if err != nil {
			c.fail(s, sheaf.Invalid, `write "512MB" or "1Gi"`, "%q is not a size", s.scalar(""))
			continue
		}
		*to = size
	}
	if r.Memory == 0 {
		c.note(v, "no Memory: the task may use the memory that its node has free, but only %s under a quota of memory",
			sheaf.Size(jobspec.DefaultMemory))
	}
	if gpu := v.get("GPU"); !oneOf(gpu.scalar("0"), "0", "") {
		r.Devices = []sheaf.Device{{Name: "nvidia/gpu", Count: c.integer(gpu, 0)}}
	}
	c.noteUnused(v)
}

func cores(s string) (float64, bool) {
	milli, isMilli := strings.CutSuffix(s, "m")
	n, err := strconv.ParseFloat(milli, 64)
	if isMilli {
		n /= 1000
	}
	return n, err == nil && n > 0 && n < 1e6
}

// parseSize parses a size in Bacalhau's notation, which also allows "1Gi" and "1g". A number without a unit is in
// bytes.
func parseSize(s string) (sheaf.Size, error) {
	t := strings.ToLower(strings.TrimSpace(s))
	if !strings.HasSuffix(t, "b") {
		t += "b"
	}
	return sheaf.ParseSize(t)
}

func (c *converter) network(v *yamlValue) {
	kind := v.get("Type")
	switch name := kind.scalar(""); {
	case oneOf(name, "", "Default") && c.job.Task.Driver == "containerd":
		c.job.Task.Network = sheaf.NetworkHost
		c.note(kind,
			"no type means a bridge to the network there: the task gets the host's network; set `network = \"none\"` if it needs none")
	case oneOf(name, "", "None", "Default"):
		c.job.Task.Network = sheaf.NetworkNone
	case oneOf(name, "Host", "Full"):
		c.job.Task.Network = sheaf.NetworkHost
	case oneOf(name, "Bridge"):
		c.job.Task.Network = sheaf.NetworkHost
		c.note(kind, "a network of the task's own is not there yet: it became the host's")
	case oneOf(name, "HTTP"):
		c.job.Task.Network = sheaf.NetworkHost
		c.note(kind, "traffic cannot be limited to domains: it became the host's network, without limits")
	default:
		c.fail(kind, sheaf.Unsupported, "write None, Host or HTTP", "the network is %q", name)
	}
	v.get("Domains")
	c.noteUnused(v)
}

func (c *converter) timeouts(v *yamlValue) {
	c.job.Task.Timeout = c.seconds(v.get("ExecutionTimeout"))
	c.job.Timeout = c.seconds(v.get("TotalTimeout"))
	if q := v.get("QueueTimeout"); c.seconds(q) > 0 {
		c.note(q, "a run waits in the queue until its own timeout: left out")
	}
	c.noteUnused(v)
}

func (c *converter) seconds(v *yamlValue) sheaf.Duration {
	n := c.integer(v, 0)
	if n < 0 || n > int(math.MaxInt64/time.Second) {
		c.fail(v, sheaf.Invalid, "write seconds", "%d is not a valid time", n)
		return 0
	}
	return sheaf.Duration(time.Duration(n) * time.Second)
}

// constraints converts selectors of node labels.
func (c *converter) constraints(v *yamlValue) {
	for _, s := range v.list() {
		key, values := s.get("Key").scalar(""), s.get("Values").stringList()
		x := sheaf.Constraint{Attribute: "${node.attr." + nodeAttribute(key) + "}", Operator: "="}
		operator := s.get("Operator")
		switch op := strings.ToLower(operator.scalar("=")); {
		case oneOf(op, "=", "==", "in") && len(values) == 1:
			x.Value = values[0]
		case oneOf(op, "!=", "notin") && len(values) == 1:
			x.Operator, x.Value = "!=", values[0]
		case op == "in" && len(values) > 1:
			x.Operator, x.Value = "regexp", alternation(values)
		case op == "gt" && len(values) == 1, op == "lt" && len(values) == 1:
			x.Operator, x.Value = map[string]string{"gt": ">", "lt": "<"}[op], values[0]
		case op == "exists":
			x.Operator, x.Value = "regexp", ".*"
		default:
			c.note(s, "%q with %d values has no equivalent here and was left out", op, len(values))
			continue
		}
		x.Value = sheaf.EscapeTemplate(x.Value)
		c.job.Constraints = append(c.job.Constraints, x)
		c.noteUnused(s)
	}
}

// nodeAttribute returns the node attribute that corresponds to a label of Bacalhau.
func nodeAttribute(label string) string {
	switch strings.ToLower(label) {
	case "architecture":
		return "cpu.arch"
	case "operating-system":
		return "kernel.name"
	}
	return label
}

func alternation(values []string) string {
	var list []string
	for _, s := range values {
		list = append(list, regexp.QuoteMeta(s))
	}
	return fmt.Sprintf("^(%s)$", strings.Join(list, "|"))
}
