package slurm

import (
	"cmp"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"mvdan.cc/sh/v3/shell"

	"github.com/sheaf-run/agent/command/target"
	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/launch"
	"github.com/sheaf-run/agent/sheaf"
)

// defaultNodes is enough to be worth the queue, and within the limits that sites set for a user.
const defaultNodes = 10

// reservedSbatch maps the options of sbatch that would break the launcher to their remedies.
var reservedSbatch = []struct{ short, long, remedy string }{
	{"-N", "--nodes", "each job has one node: set -nodes"},
	{"-n", "--ntasks", "each job runs one client: for its cores, write -sbatch '-c N'"},
	{"-a", "--array", "name the items before --"},
	{"-J", "--job-name", "the jobs are found by their name"},
	{"-o", "--output", "this command prints the output of the tasks"},
	{"-e", "--error", "this command prints the output of the tasks"},
	{"-D", "--chdir", "tasks run in your directory"},
	{"-W", "--wait", "this command waits for the tasks"},
	{"-Q", "--quiet", "it hides the IDs of the jobs: for fewer messages, add -q before --"},
	{"--test-only", "--test-only", "it submits nothing: to see the commands, add -dry-run"},
	{"-M", "--clusters", "export SLURM_CLUSTERS instead"},
	{"--wrap", "--wrap", "write the command after --"},
}

// flags describe the allocations of -on slurm.
type flags struct {
	set        *pflag.FlagSet
	nodes      int
	walltime   time.Duration
	sbatchText []string
	advertise  string

	sbatch     []string
	host, port string             // of -advertise; each may be empty
	allocation *launch.Allocation // in which this command runs, or nil
}

func (f *flags) bind(set *pflag.FlagSet) {
	f.set = set
	set.IntVar(&f.nodes, "nodes", 0, "with -on slurm: hold up to `N` allocations of one node each; default: -j, or else 10")
	set.Var((*walltime)(&f.walltime), "walltime",
		"with -on slurm: the `DURATION` of each allocation, such as 2h, after which it is replaced; default: that of the partition")
	set.StringArrayVar(&f.sbatchText, "sbatch", nil, "with -on slurm: further `OPTIONS` of sbatch, such as '-p short -c 16'")
	_ = set.SetAnnotation("sbatch", target.TakesOptions, nil) // the flag exists
	set.StringVar(&f.advertise, "advertise", "",
		"with -on slurm: the `HOST`, HOST:PORT or :PORT at which compute nodes reach this machine; default: any address, a random port")
}

func (f *flags) check(timeout time.Duration) (err error) {
	switch {
	case f.set.Changed("nodes") && (f.nodes < 1 || f.nodes > sheaf.MaxPoolNodes):
		return exit.Usagef("-nodes %d: must be 1 to %d", f.nodes, sheaf.MaxPoolNodes)
	case f.set.Changed("walltime") && f.walltime < time.Minute:
		return exit.Usagef("-walltime %v: must be at least 1m", f.walltime)
	}
	if f.allocation, err = launch.CurrentAllocation(); err != nil {
		return exit.Usagef("%v\nto submit new jobs, unset SLURM_JOB_ID", err)
	}
	if err := f.parseAdvertise(); err != nil {
		return err
	}
	if err := f.parseSbatch(); err != nil {
		return err
	}
	return f.checkTimeout(timeout)
}

// checkTimeout rejects a timeout for which no job would have enough time left.
func (f *flags) checkTimeout(timeout time.Duration) error {
	limit, source := walltime(f.walltime), "-walltime"
	if text, ok := f.sbatchOption("-t", "--time"); ok {
		// A value that does not parse, such as UNLIMITED, is left for sbatch to check.
		var parsed walltime
		if err := parsed.Set(text); err == nil {
			limit, source = parsed, "sbatch's --time"
		}
	}
	longest := limit.longestTimeout()
	if f.allocation == nil && limit > 0 && timeout > longest {
		return exit.Usagef("-timeout %v does not fit into %s %v, less the time that a job needs to start and stop\n"+
			"raise %[2]s, or lower -timeout to %[4]v", timeout, source, time.Duration(limit), longest)
	}
	return nil
}

func (f *flags) parseAdvertise() (err error) {
	if f.host, f.port, err = net.SplitHostPort(f.advertise); err != nil {
		f.host, f.port = strings.Trim(f.advertise, "[]"), ""
	}
	_, err = strconv.ParseUint(cmp.Or(f.port, "0"), 10, 16)
	isInvalidIPv6 := strings.Contains(f.host, ":") && net.ParseIP(f.host) == nil
	if err != nil || isInvalidIPv6 || strings.ContainsAny(f.host, "/, ") {
		return exit.Usagef("-advertise %q: write HOST, HOST:PORT or :PORT", f.advertise)
	}
	return nil
}

func (f *flags) parseSbatch() error {
	for _, text := range f.sbatchText {
		words, err := shell.Fields(text, nil)
		if err != nil {
			return exit.Usagef("-sbatch %q: %v\nquote its words as in a shell", text, err)
		}
		if len(words) > 0 && len(f.sbatch) == 0 && !strings.HasPrefix(words[0], "-") {
			return exit.Usagef("-sbatch %q: it does not start with an option\nwrite it as in -sbatch '-p short -A lab'", text)
		}
		f.sbatch = append(f.sbatch, words...)
	}
	for _, o := range reservedSbatch {
		if _, ok := f.sbatchOption(o.short, o.long); ok {
			return exit.Usagef("-sbatch cannot have %s\n%s", strings.Join(slices.Compact([]string{o.long, o.short}), " or "), o.remedy)
		}
	}
	if _, ok := f.sbatchOption("-t", "--time"); ok && f.walltime > 0 {
		return exit.Usagef("-walltime and --time in -sbatch cannot be combined\nkeep one of them")
	}
	return nil
}

// sbatchOption returns the last value of an option in -sbatch.
func (f *flags) sbatchOption(short, long string) (value string, found bool) {
	return launch.SbatchOption(f.sbatch, short, long)
}
