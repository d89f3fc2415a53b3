package netfs

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sheaf-run/agent/internal/inode"
	"github.com/sheaf-run/agent/sheaf/workdir"
)

// A server dates files by its own clock. This file converts all times to the reference clock: that of the working directory's file system,
// which is the same for every machine that runs a command there. Times are nanoseconds since 1970.

// FineTick and CoarseTick are the resolutions of change times with and without fractions of a second. Within one tick, another write
// may leave the change time as it is.
const (
	FineTick   = 20 * time.Millisecond
	CoarseTick = 2 * time.Second
)

// TickOf returns the resolution of a file's time.
func TickOf(t int64) time.Duration {
	if t%int64(time.Second) == 0 {
		return CoarseTick
	}
	return FineTick
}

// clock is that of a network file system.
type clock struct {
	lead     int64 // over this machine's
	probeDir string
}

// clockTable has the clocks that were measured. All others count as this machine's.
type clockTable struct {
	byDevice  map[uint64]clock
	reference uint64
}

var (
	clocks       atomic.Pointer[clockTable] // nil as long as there are none; a table does not change
	clocksMu     sync.Mutex                 // serializes its replacement
	measuredDirs = memo[string, bool]{lifetime: time.Hour}
)

// Measure reads the clock of a directory's file system, once, and reports whether that is known. It briefly creates a file there, so no
// task should be listing the directory.
func Measure(dir string) (isKnown bool) {
	return !Has(dir) || measuredDirs.get(dir, func() bool {
		info, err := os.Stat(dir)
		if err != nil {
			return dir != filepath.Dir(dir) && Measure(filepath.Dir(dir))
		}
		if t := clocks.Load(); t != nil && t.byDevice[device(info)].probeDir != "" {
			return true
		}
		return withProbe(dir, func(*os.File, int64) {})
	})
}

// maxResamples bounds the time spent on a server that is always slow.
const maxResamples = 2

// withProbe updates the clock of a directory, and calls use with a new file and its change time. It reports whether it could.
func withProbe(dir string, use func(probe *os.File, created int64)) bool {
	before := time.Now().UnixNano()
	f, err := os.CreateTemp(dir, workdir.ReservedPrefix+"clock-")
	if err != nil {
		return false
	}
	defer removeProbe(f)
	info, err := f.Stat()
	if err != nil {
		return false
	}
	created, after := inode.ChangeTime(info), time.Now().UnixNano()
	for i := 0; i < maxResamples && after-before > int64(FineTick); i++ { // a slow reply leaves the lead uncertain
		start := time.Now().UnixNano()
		err := Touch(f.Name())
		end := time.Now().UnixNano()
		if touched, _ := f.Stat(); err == nil && touched != nil && inode.ChangeTime(touched) > created && end-start < after-before {
			before, created, after = start, inode.ChangeTime(touched), end
		}
	}
	c := clock{probeDir: dir}
	if created > after || created+int64(TickOf(created)) < before { // otherwise both clocks may be right
		c.lead = created - before - (after-before)/2
	}
	setClock(device(info), c)
	use(f, created)
	return true
}

// removeProbe first writes a byte: some FUSE file systems store an empty file only after its close has returned, which undoes a removal.
func removeProbe(f *os.File) {
	_, _ = f.Write([]byte{0}) // the quota may be full
	_, _ = f.Close(), os.Remove(f.Name())
}

func setClock(dev uint64, c clock) {
	next := &clockTable{byDevice: map[uint64]clock{}}
	if info, err := os.Stat("."); err == nil {
		next.reference = device(info)
	}
	clocksMu.Lock()
	defer clocksMu.Unlock()
	if t := clocks.Load(); t != nil {
		maps.Copy(next.byDevice, t.byDevice)
	}
	next.byDevice[dev] = c
	clocks.Store(next)
}

func referenceClock() clock {
	if t := clocks.Load(); t != nil {
		return t.byDevice[t.reference]
	}
	return clock{}
}

// FromLocal converts a time of this machine.
func FromLocal(t time.Time) int64 { return t.UnixNano() + referenceClock().lead }

// Now returns the present time.
func Now() int64 { return FromLocal(time.Now()) }

// FromFile converts one of the times of a file.
func FromFile(info fs.FileInfo, t int64) int64 {
	if table := clocks.Load(); table != nil {
		return t - table.byDevice[device(info)].lead + table.byDevice[table.reference].lead
	}
	return t
}

// ModTime returns the converted modification time of a file.
func ModTime(info fs.FileInfo) int64 { return FromFile(info, info.ModTime().UnixNano()) }

// Boundary returns a time that no earlier write exceeds, and that all later ones do. The clocks of files lag by up to a tick.
func Boundary() (t int64) {
	if hasSkew() { // converted times are only that exact
		time.Sleep(FineTick)
		defer time.Sleep(FineTick)
	}
	if dir := referenceClock().probeDir; dir != "" {
		withProbe(dir, func(probe *os.File, created int64) {
			if TickOf(created) == FineTick {
				t = created
				awaitTick(probe, t)
			}
		})
	}
	if t != 0 {
		return t
	}
	now := time.Now()
	if probe, err := openLocalProbe(); err == nil {
		defer probe.Close()
		awaitTick(probe, now.UnixNano())
	}
	return FromLocal(now)
}

// hasSkew reports whether a server's clock differs from this machine's, or may differ from the reference clock.
func hasSkew() bool {
	t := clocks.Load()
	return t != nil && (len(t.byDevice) > 1 || referenceClock().probeDir == "" || referenceClock().lead != 0)
}

// awaitTick returns when a file gets a later change time than t.
func awaitTick(probe *os.File, t int64) {
	for start, mode := time.Now(), fs.FileMode(0o400); time.Since(start) < FineTick; mode ^= 0o200 {
		if info, err := probe.Stat(); err != nil || inode.ChangeTime(info) > t {
			return
		}
		if mode != 0o400 {
			time.Sleep(time.Millisecond) // nothing signals a tick
		}
		_ = probe.Chmod(mode) // then the whole tick passes
	}
}
