package launch

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/gohcl"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// MaxFile bounds a file of pools. The servers accept 64 KiB for one.
const MaxFile = 256 << 10

type poolBlock struct {
	Name       string    `hcl:"name,label"`
	Range      hcl.Range `hcl:",def_range"`
	Max        int       `hcl:"max"`
	Namespaces []string  `hcl:"namespaces,optional"`
	Lifetime   string    `hcl:"lifetime,optional"`
	Idle       string    `hcl:"idle,optional"`
	Node       struct {
		Cores      int               `hcl:"cores"`
		Memory     string            `hcl:"memory"`
		Disk       string            `hcl:"disk,optional"`
		Drivers    []string          `hcl:"drivers,optional"`
		Datacenter string            `hcl:"datacenter,optional"`
		Class      string            `hcl:"class,optional"`
		Attributes map[string]string `hcl:"attributes,optional"`
		Sources    []string          `hcl:"sources,optional"`
		Writable   []string          `hcl:"writable,optional"`
		Devices    []struct {
			Kind   string `hcl:"kind,label"`
			Count  int    `hcl:"count"`
			Model  string `hcl:"model,optional"`
			Memory string `hcl:"memory,optional"`
		} `hcl:"device,block"`
	} `hcl:"node,block"`
	Launcher *struct {
		Kind   string   `hcl:"kind,label"`
		Config string   `hcl:"config,optional"`
		Start  string   `hcl:"start,optional"`
		List   string   `hcl:"list,optional"`
		Cancel string   `hcl:"cancel,optional"`
		Sbatch []string `hcl:"sbatch,optional"`
		Dir    string   `hcl:"dir,optional"`
		Hosts  []string `hcl:"hosts,optional"`

		Kubectl     []string `hcl:"kubectl,optional"`
		Pod         string   `hcl:"pod,optional"`
		RelayImage  string   `hcl:"relay_image,optional"`
		Image       string   `hcl:"image,optional"`
		OpenNetwork bool     `hcl:"open_network,optional"`
	} `hcl:"launcher,block"`
}

// ParsePools parses and validates the pool blocks of a file in HCL.
func ParsePools(filename string, src []byte) ([]sheaf.Pool, error) {
	var content struct {
		Pools []poolBlock `hcl:"pool,block"`
	}
	if err := jobspec.CheckLimits(filename, src); err != nil {
		return nil, err
	}
	file, diags := hclsyntax.ParseConfig([]byte(strings.ReplaceAll(string(src), "\r\n", "\n")), filename, hcl.InitialPos)
	if !diags.HasErrors() {
		diags = gohcl.DecodeBody(file.Body, nil, &content)
	}
	if diags.HasErrors() {
		err := sheaf.Invalid.New(errors.Join(diags.Errs()...).Error())
		if strings.Contains(string(src), "${") {
			err = err.WithHint("in a script, write $NAME or $${NAME} for a variable of the shell")
		}
		return nil, err
	}
	if len(content.Pools) == 0 {
		return nil, sheaf.Invalid.Errorf("%s has no pool block", filename).WithHint("`agent pool apply -help` shows an example")
	}
	var pools []sheaf.Pool
	seen := map[string]bool{}
	for _, block := range content.Pools {
		pool, err := block.pool()
		if err == nil && seen[pool.Name] {
			err = sheaf.Invalid.New("the file has two pools of this name")
		}
		if err != nil {
			return nil, fmt.Errorf("%s:%d: pool %q: %w", filename, block.Range.Start.Line, block.Name, err)
		}
		pools = append(pools, pool)
		seen[pool.Name] = true
	}
	return pools, nil
}

func (b poolBlock) pool() (sheaf.Pool, error) {
	var p fieldParser
	pool := sheaf.Pool{
		Name:       b.Name,
		Max:        b.Max,
		Namespaces: b.Namespaces,
		Lifetime:   p.duration("lifetime", b.Lifetime),
		Idle:       p.duration("idle", b.Idle),
		Launcher:   (*sheaf.PoolLauncher)(b.Launcher),
		Node: sheaf.PoolNode{
			Cores:      b.Node.Cores,
			Memory:     p.size("memory", b.Node.Memory),
			Disk:       p.size("disk", b.Node.Disk),
			Drivers:    b.Node.Drivers,
			Datacenter: b.Node.Datacenter,
			Class:      b.Node.Class,
			Attributes: b.Node.Attributes,
			Sources:    b.Node.Sources,
			Writable:   b.Node.Writable,
		},
	}
	for _, d := range b.Node.Devices {
		device := sheaf.PoolDevice{Kind: d.Kind, Count: d.Count, Model: d.Model, Memory: p.size("memory", d.Memory)}
		pool.Node.Devices = append(pool.Node.Devices, device)
	}
	if pool.HasPods() {
		if _, err := ParsePodPatch(pool.Launcher.Pod); err != nil {
			return pool, sheaf.Invalid.Errorf("invalid pod: %v", err).WithField("launcher.pod")
		}
	}
	return pool, cmp.Or(p.err, pool.WithDefaults().Validate())
}

// fieldParser parses optional values, and keeps the first error.
type fieldParser struct{ err error }

func (p *fieldParser) duration(field, value string) sheaf.Duration {
	if value == "" {
		return 0
	}
	d, err := time.ParseDuration(value)
	if err != nil || d <= 0 {
		p.reject(field, value, `write a duration, such as "2h"`)
	}
	return sheaf.Duration(d)
}

func (p *fieldParser) size(field, value string) sheaf.Size {
	if value == "" {
		return 0
	}
	size, err := sheaf.ParseSize(value)
	hasUnit := strings.Trim(value, "0123456789.") != ""
	if err != nil || !hasUnit {
		p.reject(field, value, `write a size with its unit, such as "16GiB"`)
	}
	return size
}

func (p *fieldParser) reject(field, value, hint string) {
	if p.err == nil {
		p.err = sheaf.Invalid.Errorf("invalid %s %q", field, value).WithField(field).WithHint(hint)
	}
}
