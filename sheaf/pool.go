package sheaf

import (
	"cmp"
	"maps"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"crypto/sha256"
	"encoding/hex"
	"encoding/json"

	"github.com/sheaf-run/agent/sheaf/schemes"
)

const (
	// MaxPools is the maximum number of pools of a region. The leader matches each waiting run against all of them.
	MaxPools = 64
	// MaxPoolNodes bounds the max of a pool, at the size of the largest clusters.
	MaxPoolNodes = 10_000
	// LaunchAttribute is the attribute of a transient node that names the launch that started it.
	LaunchAttribute = "pool.launch"

	// defaultPoolIdle bridges the gap between two runs, and is short next to a cloud's billing or a wait in Slurm's queue.
	defaultPoolIdle = Duration(5 * time.Minute)
	// minPoolIdle lets a new node receive its first work.
	minPoolIdle = Duration(time.Second)
	// minPoolLifetime is the shortest allocation that Slurm grants.
	minPoolLifetime = Duration(time.Minute)
	// templateMHz is the clock of a template's cores, unless it has CoreMHzAttribute.
	templateMHz = 2000
	// maxTemplateCount bounds the cores, their clock and the devices of a template, so that products stay in range.
	maxTemplateCount = 1 << 15
)

// The kinds of launchers.
const (
	LauncherCommand    = "command"
	LauncherKubernetes = "kubernetes"
	LauncherSlurm      = "slurm"
	LauncherSSH        = "ssh"
)

// Pool describes transient clients of one kind, so that the leader can tell how many of them the waiting work needs.
type Pool struct {
	Name       string   `json:"name"`                 // as in the path
	Max        int      `json:"max"`                  // nodes; 0 suspends the pool
	Namespaces []string `json:"namespaces,omitempty"` // whose work counts; default: "default"
	Lifetime   Duration `json:"lifetime,omitempty"`   // of a node; 0: unlimited
	Idle       Duration `json:"idle,omitempty"`       // a node leaves after this long without work; default: 5m
	Node       PoolNode `json:"node"`
	// Launcher is nil if something other than `agent pool run` starts the nodes.
	Launcher *PoolLauncher `json:"launcher,omitempty"`
}

// PoolNode is the template of a pool's nodes.
type PoolNode struct {
	Cores      int               `json:"cores"`                // of each node
	Memory     Size              `json:"memory"`               // of each node
	Disk       Size              `json:"disk,omitempty"`       // 0: enough for any task
	Devices    []PoolDevice      `json:"devices,omitempty"`    // of each node
	Drivers    []string          `json:"drivers,omitempty"`    // default: exec and wasm
	Datacenter string            `json:"datacenter,omitempty"` // default: dc1
	Class      string            `json:"class,omitempty"`      // for constraints
	Attributes map[string]string `json:"attributes,omitempty"` // for constraints
	Sources    []string          `json:"sources,omitempty"`    // such as file:///shared, s3://logs-* and https://*.example.org
	Writable   []string          `json:"writable,omitempty"`   // buckets to which its nodes may send outputs, such as s3://results
}

// PoolDevice is a number of equal devices of a template.
type PoolDevice struct {
	Kind   string `json:"kind"`             // such as "nvidia.com/gpu"
	Count  int    `json:"count"`            // on each node
	Model  string `json:"model,omitempty"`  // name of the model
	Memory Size   `json:"memory,omitempty"` // of each
}

// PoolLauncher configures `agent pool run`. Servers only store it.
type PoolLauncher struct {
	Kind string `json:"kind"` // LauncherCommand, LauncherKubernetes, LauncherSlurm or LauncherSSH
	// Config is the configuration file of the clients; default: one that follows the template.
	Config string `json:"config,omitempty"`

	// Start, List and Cancel are the shell scripts of the kind "command".
	Start  string `json:"start,omitempty"`
	List   string `json:"list,omitempty"`   // the script that lists launches
	Cancel string `json:"cancel,omitempty"` // the script that cancels one

	// Sbatch holds further arguments of sbatch, and Dir is a directory that the compute nodes share, for the kind "slurm".
	Sbatch []string `json:"sbatch,omitempty"`
	Dir    string   `json:"dir,omitempty"` // shared by the compute nodes

	// Hosts are the machines of the kind "ssh". Each runs one node.
	Hosts []string `json:"hosts,omitempty"`

	// Kubectl holds further options of kubectl, for the kind "kubernetes".
	Kubectl    []string `json:"kubectl,omitempty"`
	Pod        string   `json:"pod,omitempty"`         // YAML that is merged into each pod
	RelayImage string   `json:"relay_image,omitempty"` // a copy of busybox
	// Image is the image of exec tasks that no node and no other pool can run.
	Image string `json:"image,omitempty"`
	// OpenNetwork admits tasks that state network = "none", although they have their pod's network.
	OpenNetwork bool `json:"open_network,omitempty"`
}

// PoolStatus is a pool with its demand, as the leader sees it.
type PoolStatus struct {
	Pool
	Version uint64 `json:"version"` // increases whenever the pool is applied
	// Revision identifies the template and the launcher. It is empty below level 17.
	Revision string `json:"revision,omitempty"`
	// Group labels the launches of this pool of this cluster. It is a valid name in Slurm, Kubernetes and clouds.
	Group    string          `json:"group"`
	Desired  int             `json:"desired"`            // total number of nodes that the pool should have
	Needed   int             `json:"needed"`             // the same without the limit of Max
	Nodes    []PoolMember    `json:"nodes"`              // those that are ready
	Excluded []ExcludedRun   `json:"excluded,omitempty"` // runs whose work does not count
	Report   *LauncherReport `json:"report,omitempty"`   // nil if no launcher is running
	Summary  string          `json:"summary"`            // what is being started, or why nothing is
	Shapes   []ShapeDemand   `json:"shapes,omitempty"`   // divides Desired, if its pods are made to measure
}

// PoolMember is a ready node of a pool.
type PoolMember struct {
	Name   string `json:"name"`             // of the node
	Launch string `json:"launch,omitempty"` // ID of the launch that started it
	// Mismatch explains why the node can take none of the work that counts for its pool, although the template can.
	Mismatch string `json:"mismatch,omitempty"`
	IsBusy   bool   `json:"busy,omitempty"` // it has work
}

// EndedLaunch is a launcher's report that a node's process is gone. The leader need not wait for its lease.
type EndedLaunch struct {
	Launch string `json:"launch"` // its name
	// OutOfMemory is the execution that ran alone when the node was killed for its memory. That fails instead of being lost.
	OutOfMemory ExecutionID `json:"out_of_memory,omitempty"`
	// IsOOMKilled says that the node was killed for its memory. Its other partitions then run alone.
	IsOOMKilled bool `json:"oom_killed,omitempty"`
}

// ExcludedRun is a run of a pool's namespaces whose waiting work does not count for it.
type ExcludedRun struct {
	Run       RunID  `json:"run"`       // its ID
	Namespace string `json:"namespace"` // of the run
	Reason    string `json:"reason"`    // why it does not count
}

// LauncherReport is what a launcher tells the leader about itself.
type LauncherReport struct {
	Queued   int    `json:"queued"`                             // launches that wait to run
	Starting int    `json:"starting"`                           // launches that run, and have not joined yet
	Failures int    `json:"failures,omitempty"`                 // in a row
	Paused   bool   `json:"paused,omitempty"`                   // after too many failures
	Stopped  bool   `json:"stopped,omitempty"`                  // this is its last report
	Message  string `json:"message,omitempty" maxLength:"4096"` // for people
}

// WithDefaults returns the pool with its defaults filled in.
func (p Pool) WithDefaults() Pool {
	if len(p.Namespaces) == 0 {
		p.Namespaces = []string{DefaultNamespace}
	}
	if len(p.Node.Drivers) == 0 && p.HasPods() {
		p.Node.Drivers = []string{"containerd", "apptainer", "wasm"}
	} else if len(p.Node.Drivers) == 0 {
		p.Node.Drivers = []string{"exec", "wasm"}
	}
	p.Idle, p.Node.Datacenter = cmp.Or(p.Idle, defaultPoolIdle), cmp.Or(p.Node.Datacenter, "dc1")
	return p
}

// HasPods reports whether the pool's nodes are pods of each task's own image.
func (p Pool) HasPods() bool { return p.Launcher != nil && p.Launcher.Kind == LauncherKubernetes }

// revisionMark precedes the revision at the end of a launch's name.
const revisionMark = "-rev"

// Fingerprint returns the value of [PoolStatus.Revision].
func (p Pool) Fingerprint() string {
	text, _ := json.Marshal([]any{p.Node, p.Launcher}) // they have only plain values
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:3])
}

// WithRevision returns the name of a launch that shows the revision of its pool, if there is one.
func WithRevision(launch, revision string) string {
	if revision == "" {
		return launch
	}
	return launch + revisionMark + revision
}

// HasOtherRevision reports whether the name of a launch shows another revision than this one.
func HasOtherRevision(launch, revision string) bool {
	start := len(launch) - len(revision)
	return revision != "" && start > 0 && strings.HasSuffix(launch[:start], revisionMark) && launch[start:] != revision
}

// Validate returns the first error of a pool that has its defaults.
func (p Pool) Validate() error {
	if err := CheckPoolName(p.Name); err != nil {
		return err
	}
	switch {
	case p.Max < 0 || p.Max > MaxPoolNodes:
		return Invalid.Errorf("max %d is out of range", p.Max).WithField("max").WithLimitf("0 to %d", MaxPoolNodes)
	case len(p.Namespaces) > MaxJoinNamespaces:
		return Invalid.Errorf("the pool has %d namespaces", len(p.Namespaces)).WithField("namespaces").WithLimitf("%d", MaxJoinNamespaces)
	case p.Idle < minPoolIdle:
		return Invalid.Errorf("idle %v is too short", p.Idle).WithField("idle").WithLimitf("at least %v", minPoolIdle)
	case p.Lifetime != 0 && p.Lifetime < minPoolLifetime:
		return Invalid.Errorf("lifetime %v is too short", p.Lifetime).WithField("lifetime").WithLimitf("at least %v", minPoolLifetime)
	case p.Launcher != nil && len(p.Launcher.Hosts) > 0 && p.Max > len(p.Launcher.Hosts):
		return Invalid.Errorf("max %d exceeds the number of hosts", p.Max).WithField("max").WithLimitf("%d", len(p.Launcher.Hosts))
	}
	return cmp.Or(p.Node.validate(), p.Launcher.validate())
}

func (n PoolNode) validate() error {
	switch {
	case n.Cores < 1 || n.Cores > maxTemplateCount:
		return Invalid.Errorf("%d cores are out of range", n.Cores).WithField("node.cores").WithLimitf("1 to %d", maxTemplateCount)
	case n.Memory <= 0:
		return Invalid.New("the template has no memory").WithField("node.memory").WithHint(`for example: memory = "16GiB"`)
	case n.Disk < 0:
		return Invalid.New("the template's disk is negative").WithField("node.disk")
	}
	for _, d := range n.Devices {
		if !strings.Contains(d.Kind, "/") || strings.ContainsAny(d.Kind, " ;") || d.Count < 1 || d.Count > maxTemplateCount ||
			d.Memory < 0 {
			return Invalid.Errorf("invalid device %q with count %d", d.Kind, d.Count).WithField("node.device").
				WithHint(`for example: device "nvidia.com/gpu" { count = 1 }`)
		}
	}
	for _, s := range n.Sources {
		if _, ok := parsePoolSource(s); !ok {
			return Invalid.Errorf("invalid source %q", s).WithField("node.sources").
				WithHint("write file:///DIRECTORY, s3://BUCKET, https://HOST or ipfs://; buckets and hosts may contain *")
		}
	}
	for _, s := range n.Writable {
		if _, ok := parsePoolSource(s); !ok || !schemes.IsBucket(s) {
			return Invalid.Errorf("invalid bucket %q", s).WithField("node.writable").WithHint("write s3://BUCKET or gs://BUCKET")
		}
	}
	return CheckName("node.datacenter", n.Datacenter)
}

func (l *PoolLauncher) validate() error {
	switch {
	case l == nil:
	case !slices.Contains([]string{LauncherCommand, LauncherKubernetes, LauncherSlurm, LauncherSSH}, l.Kind):
		return Invalid.Errorf("unknown launcher %q", l.Kind).WithField("launcher").WithHint(`use "kubernetes", "slurm", "ssh" or "command"`)
	case l.Kind != LauncherKubernetes && (len(l.Kubectl) > 0 || l.Pod+l.RelayImage+l.Image != "" || l.OpenNetwork):
		return Invalid.New(`only the launcher "kubernetes" has kubectl, pod, image, relay_image and open_network`).WithField("launcher")
	case l.Kind == LauncherKubernetes && (l.Start+l.List+l.Cancel+l.Dir != "" || len(l.Sbatch) > 0):
		return Invalid.New(`the launcher "kubernetes" has no scripts, sbatch and dir`).WithField("launcher")
	case strings.Contains(l.Image, "-archive:"):
		return Invalid.New("Kubernetes cannot load an archive").WithField("launcher.image").WithHint("push the image to a registry")
	case l.Kind == LauncherSSH && (l.Start+l.List+l.Cancel+l.Dir != "" || len(l.Sbatch) > 0):
		return Invalid.New(`the launcher "ssh" has only the settings hosts and config`).WithField("launcher")
	case l.Kind == LauncherSSH:
		return CheckSSHHosts(l.Hosts)
	case len(l.Hosts) > 0:
		return Invalid.Errorf("the launcher %q has no hosts", l.Kind).WithField("launcher").WithHint(`remove them, or use "ssh"`)
	case l.Kind == LauncherCommand && (l.Start == "" || l.List == "" || l.Cancel == ""):
		return Invalid.New(`the launcher "command" needs the scripts start, list and cancel`).WithField("launcher")
	case l.Kind == LauncherCommand && (len(l.Sbatch) > 0 || l.Dir != ""):
		return Invalid.New(`the launcher "command" has no settings sbatch and dir`).WithField("launcher")
	case l.Kind == LauncherSlurm && l.Start+l.List+l.Cancel != "":
		return Invalid.New(`the launcher "slurm" has no scripts`).WithField("launcher").WithHint(`remove them, or use "command"`)
	}
	return nil
}

// CheckSSHHosts returns an error unless hosts lists destinations of ssh, each once.
func CheckSSHHosts(hosts []string) error {
	if len(hosts) == 0 {
		return Invalid.New("no host is named").WithField("hosts")
	}
	seen := map[string]bool{}
	for _, host := range hosts {
		if host == "" || host[0] == '-' ||
			strings.ContainsFunc(host, func(r rune) bool { return r <= ' ' || strings.ContainsRune("/'\"`$;&|<>()", r) }) {
			return Invalid.Errorf("invalid host %q", host).WithField("hosts").
				WithHint("write HOST, USER@HOST or HOST:PORT; other options belong in ~/.ssh/config")
		}
		if seen[host] {
			return Invalid.Errorf("host %q is named twice", host).WithField("hosts").WithHint("name it once: its client uses all its cores")
		}
		seen[host] = true
	}
	return nil
}

// parsePoolSource parses an entry of [PoolNode.Sources].
func parsePoolSource(s string) (NodeSource, bool) {
	scheme, root, ok := strings.Cut(s, "://")
	source := NodeSource{Scheme: scheme, Root: strings.TrimSuffix(root, "/"), Shared: true}
	switch x := schemes.Lookup(scheme); {
	case !ok || x.ReadAs != "":
	case x.Root == schemes.Directory:
		dir, err := url.PathUnescape(root)
		source.Root = path.Clean(dir)
		return source, err == nil && path.IsAbs(dir)
	case x.Root == schemes.Unrestricted:
		return source, root == ""
	case x.Root != 0:
		_, err := path.Match(source.Root, "")
		return source, err == nil && source.Root != "" && !strings.Contains(source.Root, "/")
	}
	return source, false
}

// Template returns a node as the pool's new nodes are expected to be.
func (p Pool) Template() *Node {
	t := p.Node
	mhz, err := strconv.Atoi(t.Attributes[CoreMHzAttribute])
	if err != nil || mhz <= 0 || mhz > maxTemplateCount {
		mhz = templateMHz
	}
	n := &Node{
		ID: NodeID("pool:" + p.Name), Name: p.Name, Datacenter: t.Datacenter, Class: t.Class, Status: NodeReady, Eligible: true,
		Resources:  Resources{CPU: t.Cores * mhz, Memory: t.Memory, Disk: cmp.Or(t.Disk, 1<<60), Pids: 1 << 30},
		Attributes: map[string]string{"os.name": "linux", "cpu.cores": strconv.Itoa(t.Cores)},
		Sources:    []NodeSource{{Scheme: "job", Shared: true}, {Scheme: "upload", Shared: true}},
		Transient:  &NodeTransient{Pool: p.Name, Namespaces: slices.Clone(p.Namespaces)},
	}
	maps.Copy(n.Attributes, t.Attributes)
	n.Attributes[CoreMHzAttribute] = strconv.Itoa(mhz)
	if p.HasPods() {
		n.Attributes[ShapeAttribute] = AnyShape
		if p.Launcher.OpenNetwork {
			n.Attributes[OpenNetworkAttribute] = "true"
		}
	}
	var devices []NodeDevice
	for _, d := range t.Devices {
		devices = append(devices, NodeDevice{Kind: Device{Name: d.Kind}.Kind(), Model: d.Model, Memory: d.Memory, Count: d.Count})
	}
	if len(devices) > 0 {
		n.Attributes[DevicesAttribute] = FormatDevices(devices)
	}
	for _, name := range t.Drivers {
		n.Drivers = append(n.Drivers, NodeDriver{Name: name, Healthy: true})
	}
	for _, s := range slices.Concat(t.Sources, t.Writable) {
		if source, ok := parsePoolSource(s); ok {
			source.Writable = slices.Contains(t.Writable, s)
			n.Sources = append(n.Sources, source)
		}
	}
	return n
}
