package launch

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// gpuShares lists the variables of an allocation that has requested its GPUs otherwise than per node. srun reads them as options.
var gpuShares = []string{"SLURM_GPUS", "SLURM_GPUS_PER_TASK", "SLURM_GPUS_PER_SOCKET", "SLURM_NTASKS_PER_GPU", "SLURM_CPUS_PER_GPU",
	"SLURM_TRES_PER_TASK", "SLURM_GPU_BIND", "SLURM_TRES_BIND"}

var (
	// nodeDetail matches the line of `scontrol --details show job` for nodes that have equal resources.
	nodeDetail = lazy.Regexp(`(?m)^\s*Nodes=(\S+) CPU_IDs=.*$`)
	// gpuIndexes matches the cards of one type in it, as in gpu:a100:3(IDX:0-1,3).
	gpuIndexes = lazy.Regexp(`[=,]gpu(?::[^(,]*)?\(IDX:([\d,-]+)\)`)
)

// gpuOptions returns the options of srun that give a step all GPUs that the allocation has on a node. A step without any repeats the
// allocation's request: one card for --gpus-per-task=1, and the cards of all nodes for --gpus.
func (a *Allocation) gpuOptions(ctx context.Context, node int) ([]string, error) {
	if !slices.ContainsFunc(gpuShares, func(name string) bool { return os.Getenv(name) != "" }) {
		return nil, nil
	}
	details, err := control(ctx, "scontrol", "--details", "show", "job", a.ID)
	if err != nil {
		return nil, err
	}
	for _, line := range nodeDetail.FindAllStringSubmatch(details, -1) {
		hosts, err := control(ctx, "scontrol", "show", "hostnames", line[1])
		if err != nil {
			return nil, err
		}
		node -= len(strings.Fields(hosts))
		if node >= 0 {
			continue
		}
		if count := countGPUs(line[0]); count > 0 {
			return []string{fmt.Sprint("--gpus=", count)}, nil
		}
		break
	}
	return nil, nil
}

// countGPUs returns the number of cards in a line of nodeDetail.
func countGPUs(line string) (count int) {
	for _, match := range gpuIndexes.FindAllStringSubmatch(line, -1) {
		for span := range strings.SplitSeq(match[1], ",") {
			first, last, isRange := strings.Cut(span, "-")
			count++
			if isRange {
				from, _ := strconv.Atoi(first) // they are digits
				to, _ := strconv.Atoi(last)
				count += to - from
			}
		}
	}
	return count
}
