package sheaf

import (
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"time"
)

const (
	// ShapeAttribute is the attribute of a node that is a pod of one shape. It has the key of that shape, or AnyShape in the template of a
	// pool whose pods are made to measure.
	ShapeAttribute = "pool.shape"
	// AnyShape stands for every shape that fits into a template.
	AnyShape = "*"
	// DigestAttribute has the digest of a pod's image.
	DigestAttribute = "pool.digest"
	// NoImageDigest stands for the digest of a shape without an image. Its pods need only the agent, and run any module.
	NoImageDigest = "none"
	// OpenNetworkAttribute is set on pods that take tasks with [Task.NetworkStated].
	OpenNetworkAttribute = "pool.open_network"
	// PodLease is the least time for which a pod may be out of reach. All pods share one connection, which may be cut.
	PodLease = 45 * time.Second

	// podMemoryPerCore is the memory of a task that states none.
	podMemoryPerCore Size = 2 << 30
	// podCompilerMemory is added for the runtime of WebAssembly.
	podCompilerMemory Size = 1 << 30
)

// podScratch are the directories that every pod empties for each task.
var podScratch = []string{"/run", "/tmp", "/var/tmp"}

// PodShape is what cannot change during the life of a pod. Tasks of one shape share pods, one at a time.
type PodShape struct {
	Namespace string     `json:"namespace"` // of Sheaf
	Driver    string     `json:"driver"`    // that the pod stands in for
	Image     string     `json:"image"`     // as the job names it; "" for WebAssembly
	Mounts    []PodMount `json:"mounts"`    // by path
	Cores     int        `json:"cores"`     // of a task
	Memory    Size       `json:"memory"`    // the most that a task may use
	// HasLimit says that each attempt has its own limit of memory, up to Memory.
	HasLimit bool         `json:"has_limit,omitempty"`
	Disk     Size         `json:"disk,omitempty"`    // of a task; 0 leaves it to Kubernetes
	Devices  []PoolDevice `json:"devices,omitempty"` // of a task
	// PullSecret names the secret with the login for the image's registry.
	PullSecret string `json:"pull_secret,omitempty"`
	// WritableRoot says that the task may change the image's files, so that its pod runs no second one.
	WritableRoot bool `json:"writable_root,omitempty"`
	// NeedsEntrypoint says that the task runs the image's own entrypoint, which only the registry reveals.
	NeedsEntrypoint bool `json:"needs_entrypoint,omitempty"`
}

// PodMount is a directory of a pod that each task gets anew.
type PodMount struct {
	Path     string `json:"path"`                // absolute
	ReadOnly bool   `json:"read_only,omitempty"` // it has inputs or secrets
}

// ShapeDemand is the part of a pool's demand that needs pods of one shape.
type ShapeDemand struct {
	Shape   PodShape `json:"shape"`   // of the pods
	Desired int      `json:"desired"` // pods, within the pool's max
	// Digest is that to which the runs have pinned the image. Without one they wait for a [ShapeReport].
	Digest string  `json:"digest,omitempty"`
	Runs   []RunID `json:"runs"` // that need these pods
}

// ShapeReport is what a launcher has found out for the runs of a [ShapeDemand].
type ShapeReport struct {
	Shape  string  `json:"shape"`                            // its key
	Runs   []RunID `json:"runs"`                             // those that need another shape by now are ignored
	Digest string  `json:"digest,omitempty" maxLength:"256"` // that the image's name has now
	Error  string  `json:"error,omitempty"`                  // why no such pod can start; it fails the runs
}

// ShapeOf returns the shape of the pods for a job's task.
func ShapeOf(job *Job) PodShape {
	t, r := &job.Task, job.Task.Resources
	image, _ := t.Config["image"].(string)
	s := PodShape{Namespace: cmp.Or(job.Namespace, DefaultNamespace), Driver: t.Driver, Image: TrimImageScheme(image),
		Mounts: podMounts(job), Cores: cmp.Or(r.Cores, (r.CPU+templateMHz-1)/templateMHz, 1)}
	s.HasLimit = r.Limits().Memory > 0 && !r.IsUnstated("memory")
	if s.Memory = r.Memory; !s.HasLimit {
		s.Memory = max(r.Memory, Size(s.Cores)*podMemoryPerCore)
	}
	s.PullSecret, _ = t.Config[RegistrySecret].(string)
	s.WritableRoot, s.NeedsEntrypoint = t.HasWritableRoot(), t.UsesImageEntrypoint()
	s.Memory = max(s.Memory, job.Retry.MaxMemory)
	if s.IsWasm() { // the driver has its own files and limits
		s.Mounts, s.Memory = podMounts(&Job{}), max(r.Memory, job.Retry.MaxMemory)+podCompilerMemory
	}
	if !r.IsUnstated("disk") {
		s.Disk = r.Limits().Disk
	}
	for _, d := range r.Devices {
		s.Devices = append(s.Devices, PoolDevice{Kind: d.Kind(), Count: d.Count})
	}
	return s
}

func podMounts(job *Job) (mounts []PodMount) {
	add := func(dir string, isReadOnly bool) {
		if path.IsAbs(dir) && !slices.ContainsFunc(mounts, func(m PodMount) bool { return m.Path == dir }) {
			mounts = append(mounts, PodMount{dir, isReadOnly})
		}
	}
	for _, in := range job.Inputs {
		if w := job.Task.Workspace; w == nil || !slices.Contains([]string{w.Project, w.Shared, w.Items}, in.Name) {
			add(in.Mount, true)
		}
	}
	for _, out := range job.Outputs {
		add(out.Path, false)
	}
	for _, secret := range job.Task.Secrets {
		add(path.Dir(secret.File), true)
	}
	for _, dir := range podScratch {
		add(dir, false)
	}
	slices.SortFunc(mounts, func(a, b PodMount) int { return cmp.Compare(a.Path, b.Path) })
	return mounts
}

// IsWasm reports whether the pods run WebAssembly.
func (s PodShape) IsWasm() bool { return s.Driver == "wasm" }

// Key identifies a shape.
func (s PodShape) Key() string {
	text, _ := json.Marshal(s) // it has only plain values
	sum := sha256.Sum256(text)
	return fmt.Sprintf("%x", sum[:8])
}

// CheckPodTask returns why no pod can run a job's task, or nil.
func CheckPodTask(job *Job) error {
	t := &job.Task
	image, _ := t.Config["image"].(string)
	_, _, isArchive := CutArchive(image)
	switch {
	case t.Driver == "wasm":
	case t.Setup != nil:
		return Invalid.New("a pod cannot run a setup").WithHint("install the programs in an image")
	case !t.IsContainer():
		return Invalid.New("a pod needs a task with an image").WithHint(`write image = "…" beside shell, or add -image`)
	case isArchive:
		return Invalid.New("Kubernetes cannot load an archive").WithHint("push the image to a registry")
	case t.Worker != nil && t.HasWritableRoot():
		return Invalid.New("a pod with a writable root cannot replace its worker").WithHint("write to an output, or to /tmp")
	}
	return nil
}

// IsPod reports whether a node is a pod of one shape, or the template of such pods.
func (n *Node) IsPod() bool { return n.Transient != nil && n.Attributes[ShapeAttribute] != "" }
