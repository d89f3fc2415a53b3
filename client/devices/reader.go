package devices

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"tags.cncf.io/container-device-interface/pkg/cdi"
	specs "tags.cncf.io/container-device-interface/specs-go"

	"github.com/sheaf-run/agent/client/execution"
	"github.com/sheaf-run/agent/sheaf"
)

// pollInterval is the interval between checks for changed specifications and missing device files. A check reads
// directories, and no files.
const pollInterval = 2 * time.Second

// Reader reads the specifications of a node's devices. It is not safe for concurrent use.
type Reader struct {
	dirs []string // later ones take precedence
	log  *slog.Logger

	visible  map[string][]string // the names that each variable allows; see Restrict
	discover bool                // see Discover

	root      string // of /proc and /sys; "" except in tests
	smi       func(ctx context.Context, args ...string) (string, error)
	cards     map[string]card // NVIDIA's, as last reported, by UUID
	lastState string          // state of the directories and device files at the last reading
	last      *Inventory
	warned    map[string]bool // errors that were logged

	lastList smiList   // the last result of nvidia-smi
	checkAt  time.Time // when to run it again; zero without NVIDIA's devices
}

// New returns a reader of the specifications in these directories. Later ones take precedence.
func New(dirs []string, log *slog.Logger) *Reader { return &Reader{dirs: dirs, log: log, smi: runSMI} }

// Read reads all specifications.
func (r *Reader) Read(ctx context.Context) *Inventory {
	r.lastState = r.state()
	found, ignored := r.readSpecs()
	v := &Inventory{byName: map[string]*device{}, ignored: ignored}
	names := map[string]int{} // by kind
	for _, d := range found {
		names[d.GetSpec().Kind]++
	}
	for _, name := range slices.SortedFunc(maps.Keys(found), naturalOrder) {
		d := found[name]
		isOnlyOfKind := names[d.GetSpec().Kind] == 1 && len(d.GetSpec().Devices) == 1
		if d.Name != allDevices || isOnlyOfKind {
			v.add(name, d)
		}
	}
	r.probeNVIDIA(ctx, v)
	r.probeAMD(v)
	for _, d := range v.devices {
		r.describe(d)
	}
	r.last = v
	r.lastState = r.state()
	return v
}

// add adds a device, or another name of one.
func (v *Inventory) add(name string, d *cdi.Device) {
	spec := d.GetSpec()
	x := &device{Device: execution.Device{Names: []string{name}, NodeDevice: sheaf.NodeDevice{Kind: spec.Kind, Count: 1}}, spec: spec,
		edits: &d.ContainerEdits}
	for _, known := range v.devices {
		if known.Kind == x.Kind && (reflect.DeepEqual(*known.edits, *x.edits) || sameCard(x, known)) {
			known.Names = append(known.Names, name)
			v.byName[name] = known
			return
		}
	}
	v.devices = append(v.devices, x)
	v.byName[name] = x
}

// Watch calls changed with a new inventory whenever the devices have changed, until ctx is done.
func (r *Reader) Watch(ctx context.Context, changed func(*Inventory)) {
	tick := time.NewTicker(pollInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if v := r.Poll(ctx); v != nil {
			changed(v)
		}
	}
}

// Poll returns a new inventory if the specifications, their files or the cards' health have changed since the last
// reading, or else nil.
func (r *Reader) Poll(ctx context.Context) *Inventory {
	if r.state() == r.lastState && !r.cardsChanged(ctx) {
		return nil
	}
	return r.Read(ctx)
}

// state describes the specifications' files, and which of the files that they name are missing.
func (r *Reader) state() string {
	var b strings.Builder
	for _, dir := range r.dirs {
		files, err := os.ReadDir(dir)
		if err != nil {
			continue
		}
		for _, f := range files {
			if info, err := os.Stat(filepath.Join(dir, f.Name())); err == nil {
				fmt.Fprintln(&b, dir, f.Name(), info.Size(), info.ModTime().UnixNano())
			}
		}
	}
	if r.last != nil {
		checked := map[*cdi.Spec]bool{}
		for _, d := range r.last.devices {
			fmt.Fprintln(&b, firstMissingPath(d.edits))
			if !checked[d.spec] {
				checked[d.spec] = true
				fmt.Fprintln(&b, firstMissingPath(&d.spec.ContainerEdits))
			}
		}
	}
	return b.String()
}

// describe adds a device's model and memory, and checks whether it works. The specification's annotations take
// precedence over the kernel's information.
func (r *Reader) describe(d *device) {
	r.probeSysfs(d)
	for _, notes := range []map[string]string{d.spec.Annotations, annotations(d)} {
		for key, value := range notes {
			switch key[strings.LastIndex(key, "/")+1:] {
			case "model":
				d.Model = value
			case "memory":
				size, err := sheaf.ParseSize(value)
				if err != nil {
					r.warn("memory of a device is not a size", "device", d.Names[0], "error", err)
					continue
				}
				d.Memory = size
			}
		}
	}
	d.Model = strings.Join(strings.Fields(strings.ReplaceAll(d.Model, ";", " ")), " ")
	if p := firstMissingPath(d.edits); p != "" && d.problem == "" {
		d.problem = p + " does not exist"
	}
	if p := firstMissingPath(&d.spec.ContainerEdits); p != "" && d.problem == "" {
		d.problem = fmt.Sprintf("%s does not exist (if the driver has changed, generate %s again)", p, d.spec.GetPath())
	}
}

func annotations(d *device) map[string]string {
	for _, x := range d.spec.Devices {
		if d.spec.Kind+"="+x.Name == d.Names[0] {
			return x.Annotations
		}
	}
	return nil
}

// firstMissingPath returns the first device file, mounted file or hook that does not exist, or "". No container starts without it.
func firstMissingPath(edits *specs.ContainerEdits) string {
	var paths []string
	for _, n := range edits.DeviceNodes {
		paths = append(paths, cmp.Or(n.HostPath, n.Path))
	}
	for _, m := range edits.Mounts {
		if m.Type == "" || m.Type == "bind" || slices.Contains(m.Options, "bind") || slices.Contains(m.Options, "rbind") {
			paths = append(paths, m.HostPath)
		}
	}
	for _, h := range edits.Hooks {
		if h.HookName != cdi.StartContainerHook { // whose path is the container's
			paths = append(paths, h.Path)
		}
	}
	for _, path := range paths {
		if _, err := os.Stat(path); err != nil && path != "" {
			return path
		}
	}
	return ""
}

// probeSysfs reads the model and memory of a graphics card whose driver is part of the kernel, such as AMD's.
func (r *Reader) probeSysfs(d *device) {
	for _, n := range d.edits.DeviceNodes {
		path := cmp.Or(n.HostPath, n.Path)
		if !strings.HasPrefix(path, "/dev/dri/") {
			continue
		}
		dir := filepath.Join(r.root+"/sys/class/drm", filepath.Base(path), "device")
		if model, err := os.ReadFile(filepath.Join(dir, "product_name")); err == nil && d.Model == "" {
			d.Model = strings.TrimSpace(string(model))
		}
		if data, err := os.ReadFile(filepath.Join(dir, "mem_info_vram_total")); err == nil {
			if bytes, err := strconv.ParseInt(strings.TrimSpace(string(data)), 10, 64); err == nil {
				d.Memory = sheaf.Size(bytes)
			}
		}
	}
}

// warn logs each message once.
func (r *Reader) warn(msg string, args ...any) {
	key := fmt.Sprint(msg, args)
	if r.warned == nil || len(r.warned) > maxWarnings {
		r.warned = map[string]bool{}
	}
	if !r.warned[key] {
		r.warned[key] = true
		r.log.Warn(msg, args...)
	}
}

// maxWarnings limits the memory for deduplicating warnings.
const maxWarnings = 256

// naturalOrder orders names by their numbers, and UUIDs last: "0", "1:0", "10", "GPU-…".
func naturalOrder(a, b string) int {
	for a != "" && b != "" {
		i, j := digits(a), digits(b)
		switch {
		case i > 0 && j > 0:
			x, y := strings.TrimLeft(a[:i], "0"), strings.TrimLeft(b[:j], "0")
			if c := cmp.Or(cmp.Compare(len(x), len(y)), cmp.Compare(x, y)); c != 0 {
				return c
			}
			a, b = a[i:], b[j:]
		case a[0] != b[0]:
			return cmp.Compare(a[0], b[0])
		default:
			a, b = a[1:], b[1:]
		}
	}
	return cmp.Compare(len(a), len(b))
}

func digits(s string) int {
	n := 0
	for n < len(s) && s[n] >= '0' && s[n] <= '9' {
		n++
	}
	return n
}
