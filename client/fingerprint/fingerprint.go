// Package fingerprint measures a node's resources for executions (CPU time in MHz, memory, disk and
// processes) and the attributes that jobs may require. It reads /proc and the file system, and changes
// nothing.
package fingerprint

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math"
	"os"
	"runtime"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/prometheus/procfs"

	"github.com/sheaf-run/agent/drivers/cgroup"
	"github.com/sheaf-run/agent/sheaf"
)

const (
	// fallbackMHz is assumed for a CPU that does not report its frequency, as virtual ones do not.
	fallbackMHz = 2000
	// fallbackPids is the kernel's own default, used if the kernel does not report its limit.
	fallbackPids = 32768
	// maxPidsShare leaves one part in this many of the kernel's processes to the rest of the machine.
	maxPidsShare = 4
)

// Options adjust the measurement.
type Options struct {
	DataDir  string            // the disk is its file system
	Override sheaf.Resources   // fields that are set replace the measured values
	Reserve  sheaf.Resources   // subtracted from measured values, not from overrides
	Limits   bool              // the kernel enforces the limits of tasks
	Extra    map[string]string // additional attributes
	// Allocation limits the measured values, like a cgroup.
	Allocation Allocation
}

// Fingerprint is a node's resources and attributes.
type Fingerprint struct {
	Resources  sheaf.Resources
	Attributes map[string]string
}

// Measure measures the node.
func Measure(o Options) (Fingerprint, error) {
	allowed, err := cgroup.Allowed()
	if err != nil {
		return Fingerprint{}, err
	}
	if cores := float64(o.Allocation.Cores); cores > 0 {
		allowed.CPUs = min(usableCPUs(allowed.CPUs), cores)
	}
	memory := int64(o.Allocation.Memory)
	if memory > 0 && (allowed.Memory <= 0 || memory < allowed.Memory) {
		allowed.Memory = memory
	}
	mhz := machineMHz()
	r, err := resources(o, allowed, mhz)
	if err != nil {
		return Fingerprint{}, err
	}
	attrs := attributes()
	attrs["cpu.cores"] = strconv.Itoa(int(math.Ceil(usableCPUs(allowed.CPUs))))
	attrs[sheaf.CoreMHzAttribute] = strconv.Itoa(min(mhz/runtime.NumCPU(), r.CPU)) // less if a quota leaves less than one core
	attrs["memory.bytes"] = strconv.FormatInt(int64(r.Memory), 10)
	attrs["cgroup.limits"] = "none"
	if o.Limits {
		attrs["cgroup.limits"] = "enforced"
	}
	maps.Copy(attrs, o.Extra)
	return Fingerprint{Resources: r, Attributes: attrs}, nil
}

// Cores returns the number of cores that this process may use, by its affinity and the quota of its cgroups.
func Cores() int {
	allowed, _ := cgroup.Allowed() // no cgroups, no quota
	return int(math.Ceil(usableCPUs(allowed.CPUs)))
}

func resources(o Options, allowed cgroup.Allowance, mhz int) (sheaf.Resources, error) {
	var r sheaf.Resources
	r.CPU = pick(o.Override.CPU, int(float64(mhz)*usableCPUs(allowed.CPUs)/float64(runtime.NumCPU())), o.Reserve.CPU)
	memory := kibibytes(meminfo().MemTotal)
	if allowed.Memory > 0 {
		memory = min(memory, sheaf.Size(allowed.Memory))
	}
	r.Memory = pick(o.Override.Memory, memory, o.Reserve.Memory)
	r.Pids = pick(o.Override.Pids, pids(readFile("/proc/sys/kernel/pid_max"), readFile("/proc/sys/kernel/threads-max"), allowed.Pids),
		o.Reserve.Pids)
	var st unix.Statfs_t
	if err := unix.Statfs(o.DataDir, &st); err != nil {
		return r, fmt.Errorf("measure the disk of %s: %w", o.DataDir, err)
	}
	r.Disk = pick(o.Override.Disk, sheaf.Size(int64(st.Bavail)*st.Bsize), o.Reserve.Disk)
	return r, nil
}

// pick returns the override if it is set, else the measured value less the reserve, never below 0.
func pick[T ~int | ~int64](override, measured, reserve T) T {
	if override > 0 {
		return override
	}
	return max(measured-reserve, 0)
}

// machineMHz returns the sum of the frequencies of the machine's CPUs. Virtual ones report a slightly different one
// each time.
func machineMHz() int {
	cpus, _ := proc.CPUInfo() // some architectures report no frequency
	return cpuMHz(cpus, readFile("/sys/devices/system/cpu/cpu0/cpufreq/cpuinfo_max_freq"), runtime.NumCPU())
}

// cpuMHz returns the sum of the frequencies of n CPUs: n times the first one's maximum if the kernel
// reports it, else the frequencies in /proc/cpuinfo.
func cpuMHz(cpus []procfs.CPUInfo, maxKHz []byte, n int) int {
	if khz := parseNumber(maxKHz); khz > 0 {
		return khz / 1000 * n
	}
	sum, seen := 0.0, 0
	for _, cpu := range cpus {
		if cpu.CPUMHz > 0 && seen < n {
			sum += cpu.CPUMHz
			seen++
		}
	}
	return int(sum) + (n-seen)*fallbackMHz
}

// usableCPUs returns how many CPUs this process may use concurrently. A quota of 0 is none.
func usableCPUs(quota float64) float64 {
	n := float64(runtime.NumCPU())
	if quota <= 0 {
		return n
	}
	return min(quota, n)
}

// AvailableMemory returns the memory that programs can still take without swapping. If the kernel does not report it, it is unlimited.
func AvailableMemory() sheaf.Size {
	const unlimited = math.MaxInt64 / 2 // sums must not overflow
	return cmp.Or(kibibytes(meminfo().MemAvailable), unlimited)
}

// proc reads nothing if /proc is not mounted.
var proc, _ = procfs.NewDefaultFS()

func meminfo() procfs.Meminfo {
	info, _ := proc.Meminfo() // then all fields are nil
	return info
}

func kibibytes(n *uint64) sheaf.Size {
	if n == nil {
		return 0
	}
	return sheaf.Size(*n << 10)
}

// pids returns how many processes executions may have. allowed is the limit of the agent's cgroup; 0 is none.
func pids(pidMax, threadsMax []byte, allowed int64) int {
	n := int(allowed)
	for _, b := range [][]byte{pidMax, threadsMax} {
		v := parseNumber(b)
		if v > 0 && (n == 0 || v < n) {
			n = v
		}
	}
	if n == 0 {
		n = fallbackPids
	}
	return n / maxPidsShare * (maxPidsShare - 1)
}

func attributes() map[string]string {
	a := map[string]string{
		"os.name":        runtime.GOOS,
		"cpu.arch":       runtime.GOARCH,
		"cgroup.version": cgroupVersion(),
	}
	var u unix.Utsname
	if unix.Uname(&u) == nil {
		a["kernel.name"] = strings.ToLower(unix.ByteSliceToString(u.Sysname[:]))
		a["kernel.version"] = unix.ByteSliceToString(u.Release[:])
	}
	if host, err := os.Hostname(); err == nil {
		a["hostname"] = host
	}
	for line := range strings.Lines(string(readFile("/etc/os-release"))) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), "=")
		value = strings.Trim(value, `"'`)
		switch name {
		case "ID":
			a["os.distribution"] = value
		case "VERSION_ID":
			a["os.version"] = value
		}
	}
	return a
}

// cgroupVersion returns "2" if the unified tree has controllers, else "1": a machine may have an empty second
// hierarchy alongside the first.
func cgroupVersion() string {
	var st unix.Statfs_t
	if unix.Statfs("/sys/fs/cgroup", &st) == nil && st.Type == unix.CGROUP2_SUPER_MAGIC {
		return "2"
	}
	if _, err := os.Stat("/sys/fs/cgroup/memory"); err == nil {
		return "1"
	}
	return "none"
}

func readFile(path string) []byte {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil
	}
	return b
}

// parseNumber returns the number in a file of the kernel, or 0.
func parseNumber(content []byte) int {
	n, err := strconv.Atoi(string(bytes.TrimSpace(content)))
	if err != nil {
		return 0
	}
	return n
}
