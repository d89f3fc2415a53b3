package devices

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sheaf-run/agent/sheaf"
)

// smiTimeout bounds one question to nvidia-smi. It takes seconds if it has to wake all cards, and hangs with a broken
// one.
const smiTimeout = 15 * time.Second

// card is an NVIDIA card, or a part of one in MIG mode.
type card struct {
	uuid   string
	model  string
	memory sheaf.Size
	minor  string // N of /dev/nvidiaN; "" if unknown
	index  string // "0", or "0:1" for a part; "" if unknown
	bus    string // its PCI address, as in "0000:07:00.0"; "" if unknown
	parts  bool   // it is in MIG mode
}

var (
	nvidiaNode = regexp.MustCompile(`^/dev/nvidia(\d+)$`)
	partName   = regexp.MustCompile(`(?i)^\d+:\d+$|^mig`)
	// Lines of `nvidia-smi -L`.
	smiCard = regexp.MustCompile(`^GPU (\d+): (.*) \(UUID: (\S+)\)`)
	smiPart = regexp.MustCompile(`^\s+MIG (\S+)\s+Device\s+(\d+): \(UUID: (\S+)\)`)
	ofPart  = regexp.MustCompile(`(\d+)gb`) // the memory in a part's profile, such as "3g.20gb"
)

// learnNVIDIA adds the models, memory and UUIDs of NVIDIA's devices, and removes cards in MIG mode.
func (r *Reader) learnNVIDIA(ctx context.Context, v *Inventory) {
	isNVIDIA := func(d *device) bool { return strings.HasPrefix(d.Kind, "nvidia.com/") }
	if !slices.ContainsFunc(v.devices, isNVIDIA) {
		r.checkAt = time.Time{}
		return
	}
	cards := r.nvidiaCards(ctx)
	for _, d := range v.devices {
		if !isNVIDIA(d) {
			continue
		}
		c := find(cards, d)
		d.Model, d.Memory = c.model, c.memory
		if !isAll(d) {
			d.variable, d.visible = cudaVariable, cmp.Or(c.uuid, uuidOf(d), shortName(d.Names[0]))
		}
		d.problem = r.listed.problem(cards, d, c)
		if c.parts && !isPart(d) {
			d.problem = "it is in MIG mode, and its specification lists no parts"
		}
	}
	// The tools list a card in MIG mode beside its parts.
	var whole []*device
	for _, d := range v.devices {
		if isNVIDIA(d) && !isPart(d) &&
			slices.ContainsFunc(v.devices, func(p *device) bool { return isNVIDIA(p) && isPart(p) && partOf(p, d) }) {
			for _, name := range d.Names {
				delete(v.byName, name)
			}
			continue
		}
		whole = append(whole, d)
	}
	v.devices = whole
}

// shortName returns the name of a device within its kind.
func shortName(qualified string) string {
	_, name, _ := strings.Cut(qualified, "=")
	return name
}

// isAll reports whether a device stands for all of its kind.
func isAll(d *device) bool { return shortName(d.Names[0]) == allDevices }

func isPart(d *device) bool {
	return slices.ContainsFunc(d.Names, func(name string) bool { return partName.MatchString(shortName(name)) })
}

// partOf reports whether p is a part of the card d. A part has the card's device file, and more.
func partOf(p, d *device) bool {
	if node := nodeOf(d); node != "" {
		return node == nodeOf(p)
	}
	return slices.ContainsFunc(p.Names, func(name string) bool { return strings.HasPrefix(name, d.Names[0]+":") })
}

// sameCard reports whether two devices are one card, which several specifications may describe in different ways.
func sameCard(x, y *device) bool {
	return nodeOf(x) != "" && nodeOf(x) == nodeOf(y) && !isPart(x) && !isPart(y)
}

// nodeOf returns N of the device file /dev/nvidiaN, or "".
func nodeOf(d *device) string {
	for _, n := range d.edits.DeviceNodes {
		if m := nvidiaNode.FindStringSubmatch(n.Path); m != nil {
			return m[1]
		}
	}
	return ""
}

func uuidOf(d *device) string {
	for _, name := range d.Names {
		if s := shortName(name); strings.HasPrefix(s, "GPU-") || strings.HasPrefix(s, "MIG-") {
			return s
		}
	}
	return ""
}

// find returns the card or part that a device is: by its UUID, its device file, or its index. "all" counts as its
// smallest card.
func find(cards []card, d *device) card {
	if isAll(d) && len(cards) > 0 {
		return slices.MinFunc(cards, func(a, b card) int { return cmp.Compare(a.memory, b.memory) })
	}
	uuid, node, part := uuidOf(d), nodeOf(d), isPart(d)
	for _, same := range []func(c card) bool{
		func(c card) bool { return uuid != "" && c.uuid == uuid },
		func(c card) bool { return !part && node != "" && c.minor == node },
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

// nvidiaCards lists the cards and parts that the driver knows. If nvidia-smi does not answer, the cards keep the memory
// that it told before.
func (r *Reader) nvidiaCards(ctx context.Context) []card {
	cards := r.nvidiaProc()
	if r.cards == nil {
		r.cards = map[string]card{}
	}
	at := func(uuid string) *card {
		i := slices.IndexFunc(cards, func(c card) bool { return c.uuid == uuid })
		if i < 0 {
			i = len(cards)
			cards = append(cards, card{uuid: uuid})
		}
		return &cards[i]
	}
	err := r.listCards(ctx)
	if err == nil || r.listed.code != 0 { // with one broken card it fails, and still reports the others
		memory, memoryErr := r.smi(ctx, "--query-gpu=uuid,memory.total,mig.mode.current", "--format=csv,noheader,nounits")
		addMemory(memory, at)
		err = cmp.Or(err, memoryErr)
	}
	addList(r.listed.output, at)
	if err != nil && !os.IsNotExist(err) {
		r.warn("nvidia-smi does not answer: the memory of GPUs may be unknown", "error", err)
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

// addList adds the answer to `nvidia-smi -L`.
func addList(list string, at func(uuid string) *card) {
	index, model := "", ""
	for line := range strings.Lines(list) {
		if m := smiCard.FindStringSubmatch(line); m != nil {
			index, model = m[1], m[2]
			c := at(m[3])
			c.index, c.model = index, model
			continue
		}
		m := smiPart.FindStringSubmatch(line)
		if m == nil {
			continue
		}
		c := at(m[3])
		c.index, c.model = index+":"+m[2], model+" MIG "+m[1]
		if size := ofPart.FindStringSubmatch(m[1]); size != nil {
			gib, _ := strconv.ParseInt(size[1], 10, 32) // the pattern has only digits; 0 if there are too many
			c.memory = sheaf.Size(gib) << 30
		}
	}
}

// addMemory adds lines such as "GPU-5c89…, 81559, Disabled".
func addMemory(table string, at func(uuid string) *card) {
	for line := range strings.Lines(table) {
		f := strings.Split(line, ",")
		if len(f) != 3 {
			continue
		}
		mib, err := strconv.ParseInt(strings.TrimSpace(f[1]), 10, 32)
		if err != nil {
			continue
		}
		c := at(strings.TrimSpace(f[0]))
		c.memory, c.parts = sheaf.Size(mib)<<20, strings.TrimSpace(f[2]) == "Enabled"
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
		text, err := os.ReadFile(f)
		if err != nil {
			continue
		}
		c := card{bus: filepath.Base(filepath.Dir(f))}
		for line := range strings.Lines(string(text)) {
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
