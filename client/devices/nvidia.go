package devices

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// smiTimeout bounds one call of nvidia-smi. It takes seconds if it has to wake all cards, and hangs on a broken one.
const smiTimeout = 15 * time.Second

// card is an NVIDIA card, or a MIG instance of one.
type card struct {
	uuid    string
	model   string
	memory  sheaf.Size
	minor   string // N of /dev/nvidiaN; "" if unknown
	index   string // "0", or "0:1" for a MIG instance; "" if unknown
	bus     string // its PCI address, as in "0000:07:00.0"; "" if unknown
	migMode bool   // it is in MIG mode
}

var (
	nvidiaNode = lazy.Regexp(`^/dev/nvidia(\d+)$`)
	migName    = lazy.Regexp(`(?i)^\d+:\d+$|^mig`)
	// Lines of `nvidia-smi -L`.
	smiCard   = lazy.Regexp(`^GPU (\d+): (.*) \(UUID: (\S+)\)`)
	smiMIG    = lazy.Regexp(`^\s+MIG (\S+)\s+Device\s+(\d+): \(UUID: (\S+)\)`)
	migMemory = lazy.Regexp(`(\d+)gb`) // the memory in a MIG profile, such as "3g.20gb"
)

// probeNVIDIA adds the models, memory and UUIDs of NVIDIA's devices, and removes cards in MIG mode and hidden ones.
func (r *Reader) probeNVIDIA(ctx context.Context, v *Inventory) {
	r.addDiscovered(ctx, v)
	if !slices.ContainsFunc(v.devices, isNVIDIA) {
		r.checkAt = time.Time{}
		return
	}
	cards := r.nvidiaCards(ctx)
	for _, d := range v.devices {
		if !isNVIDIA(d) {
			continue
		}
		c := findCard(cards, d)
		d.Model, d.Memory = c.model, c.memory
		if !isAll(d) {
			d.variable, d.visible = cudaVariable, cmp.Or(c.uuid, deviceUUID(d), shortName(d.Names[0]))
		}
		d.problem = r.lastList.problem(cards, d, c)
		if c.migMode && !isMIGInstance(d) {
			d.problem = "it is in MIG mode, and its specification lists no parts"
		}
	}
	var unusable []*device
	for _, d := range v.devices {
		if isNVIDIA(d) && (r.isHidden(d, findCard(cards, d)) || v.hasInstances(d)) {
			unusable = append(unusable, d)
		}
	}
	v.remove(unusable)
}

// hasInstances reports whether a card is in MIG mode. The tools list such a card alongside its instances.
func (v *Inventory) hasInstances(d *device) bool {
	if isMIGInstance(d) {
		return false
	}
	return slices.ContainsFunc(v.devices, func(p *device) bool { return isNVIDIA(p) && isMIGInstance(p) && isInstanceOf(p, d) })
}

func isNVIDIA(d *device) bool { return strings.HasPrefix(d.Kind, "nvidia.com/") }

// shortName returns the name of a device within its kind.
func shortName(qualified string) string {
	_, name, _ := strings.Cut(qualified, "=")
	return name
}

// isAll reports whether a device stands for all of its kind.
func isAll(d *device) bool { return shortName(d.Names[0]) == allDevices }

func isMIGInstance(d *device) bool {
	return slices.ContainsFunc(d.Names, func(name string) bool { return migName.MatchString(shortName(name)) })
}

// isInstanceOf reports whether p is a MIG instance of the card d. An instance has the card's device file, and more.
func isInstanceOf(p, d *device) bool {
	if node := minorNumber(d); node != "" {
		return node == minorNumber(p)
	}
	return slices.ContainsFunc(p.Names, func(name string) bool { return strings.HasPrefix(name, d.Names[0]+":") })
}

// sameCard reports whether two devices are one card, which several specifications may describe in different ways.
func sameCard(x, y *device) bool {
	return minorNumber(x) != "" && minorNumber(x) == minorNumber(y) && !isMIGInstance(x) && !isMIGInstance(y)
}

// minorNumber returns N of the device file /dev/nvidiaN, or "".
func minorNumber(d *device) string {
	for _, n := range d.edits.DeviceNodes {
		if m := nvidiaNode.FindStringSubmatch(n.Path); m != nil {
			return m[1]
		}
	}
	return ""
}

func deviceUUID(d *device) string {
	for _, name := range d.Names {
		if s := shortName(name); strings.HasPrefix(s, "GPU-") || strings.HasPrefix(s, "MIG-") {
			return s
		}
	}
	return ""
}

// findCard returns the card or MIG instance of a device: by its UUID, its device file, or its index. "all" counts as its smallest card.
func findCard(cards []card, d *device) card {
	if isAll(d) && len(cards) > 0 {
		return slices.MinFunc(cards, func(a, b card) int { return cmp.Compare(a.memory, b.memory) })
	}
	uuid, node, mig := deviceUUID(d), minorNumber(d), isMIGInstance(d)
	for _, same := range []func(c card) bool{
		func(c card) bool { return uuid != "" && c.uuid == uuid },
		func(c card) bool { return !mig && node != "" && c.minor == node },
		func(c card) bool {
			return c.index != "" && slices.ContainsFunc(d.Names, func(name string) bool {
				return strings.TrimPrefix(strings.TrimPrefix(shortName(name), "gpu"), "mig") == c.index
			})
		},
	} {
		if i := slices.IndexFunc(cards, same); i >= 0 {
			return cards[i]
		}
	}
	return card{}
}

// nvidiaCards lists the cards and MIG instances that the driver knows. If nvidia-smi fails, the cards keep the memory that it
// reported last.
func (r *Reader) nvidiaCards(ctx context.Context) []card {
	cards := r.nvidiaProc()
	if r.cards == nil {
		r.cards = map[string]card{}
	}
	cardByUUID := func(uuid string) *card {
		i := slices.IndexFunc(cards, func(c card) bool { return c.uuid == uuid })
		if i < 0 {
			i = len(cards)
			cards = append(cards, card{uuid: uuid})
		}
		return &cards[i]
	}
	err := r.listCards(ctx)
	if err == nil || r.lastList.code != 0 { // with one broken card it fails, and still reports the others
		memory, memoryErr := r.smi(ctx, "--query-gpu=uuid,memory.total,mig.mode.current", "--format=csv,noheader,nounits")
		addMemory(memory, cardByUUID)
		err = cmp.Or(err, memoryErr)
	}
	addList(r.lastList.output, cardByUUID)
	if err != nil && !os.IsNotExist(err) {
		r.warn("nvidia-smi failed: the memory of GPUs may be unknown", "error", err)
	}
	for i := range cards {
		c := &cards[i]
		if old := r.cards[c.uuid]; c.memory == 0 {
			c.memory = old.memory
		}
		r.cards[c.uuid] = *c
	}
	return cards
}

// addList adds the output of `nvidia-smi -L`.
func addList(list string, cardByUUID func(uuid string) *card) {
	index, model := "", ""
	for line := range strings.Lines(list) {
		if m := smiCard.FindStringSubmatch(line); m != nil {
			index, model = m[1], m[2]
			c := cardByUUID(m[3])
			c.index, c.model = index, model
			continue
		}
		m := smiMIG.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		c := cardByUUID(m[3])
		c.index, c.model = index+":"+m[2], model+" MIG "+m[1]
		if size := migMemory.FindStringSubmatch(m[1]); size != nil {
			gib, _ := strconv.ParseInt(size[1], 10, 32) // the pattern has only digits; 0 if there are too many
			c.memory = sheaf.Size(gib) << 30
		}
	}
}

// addMemory adds lines such as "GPU-5c89…, 81559, Disabled".
func addMemory(table string, cardByUUID func(uuid string) *card) {
	for line := range strings.Lines(table) {
		f := strings.Split(line, ",")
		if len(f) != 3 {
			continue
		}
		mib, err := strconv.ParseInt(strings.TrimSpace(f[1]), 10, 32)
		if err != nil {
			continue
		}
		c := cardByUUID(strings.TrimSpace(f[0]))
		c.memory, c.migMode = sheaf.Size(mib)<<20, strings.TrimSpace(f[2]) == "Enabled"
	}
}

// nvidiaProc reads the files of the kernel's driver.
func (r *Reader) nvidiaProc() []card {
	files, err := filepath.Glob(r.root + "/proc/driver/nvidia/gpus/*/information")
	if err != nil {
		return nil
	}
	var cards []card
	for _, f := range files {
		data, err := os.ReadFile(f)
		if err != nil {
			continue
		}
		c := card{bus: filepath.Base(filepath.Dir(f))}
		for line := range strings.Lines(string(data)) {
			name, value, _ := strings.Cut(line, ":")
			value = strings.TrimSpace(value)
			switch strings.TrimSpace(name) {
			case "Model":
				c.model = value
			case "GPU UUID":
				c.uuid = value
			case "Device Minor":
				c.minor = value
			}
		}
		if c.uuid != "" {
			cards = append(cards, c)
		}
	}
	return cards
}

// runSMI runs nvidia-smi, which comes with the driver.
func runSMI(ctx context.Context, args ...string) (string, error) {
	path, err := exec.LookPath("nvidia-smi")
	if err != nil {
		path, err = exec.LookPath("/usr/lib/wsl/lib/nvidia-smi") // not in the PATH of services
	}
	if err != nil {
		return "", os.ErrNotExist
	}
	ctx, stop := context.WithTimeout(ctx, smiTimeout)
	defer stop()
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.WaitDelay = time.Second // a child may keep the pipe open
	out, err := cmd.Output()
	return string(out), err
}
