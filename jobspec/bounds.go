package jobspec

import (
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/sheaf-run/agent/sheaf"
)

// Limits on a source.
const (
	// MaxSource is the maximum size of an HCL source in bytes, a hundred times that of typical files.
	MaxSource = 256 << 10
	// MaxJob is the maximum size of a job's JSON form in bytes. With other data it fits the 1 MiB that a job may take
	// in the servers' log.
	MaxJob = 768 << 10
	// maxNesting is the maximum nesting depth of brackets, because the HCL parser is recursive.
	maxNesting = 64
	// maxFor is the maximum nesting depth of `for`, because each level multiplies the work.
	maxFor = 2
	// maxOperators is the maximum number of operators and traversal steps in an expression, because the evaluation
	// recurses for each.
	maxOperators = 500
	// maxExponent is the largest decimal exponent of a number literal: as text, a number has as many digits.
	maxExponent = 1000
	// maxVariables is the maximum total size of variables set from outside, in bytes.
	maxVariables = 256 << 10
)

// Limits on a job's values. They are far above useful values, and far below those that would cause problems on a
// server or client.
const (
	// MaxTimeout is the maximum of every timeout: a longer one is probably in the wrong unit.
	MaxTimeout = 365 * 24 * time.Hour
	// MaxDelay is the maximum delay between attempts, and before a kill: a partition that waits for more than a day looks
	// lost.
	MaxDelay = 24 * time.Hour

	maxBlocks = 64 // for inputs and for outputs: each is a mount in every execution
)

// intRange is the range of an integer argument.
type intRange struct{ min, max int64 }

func (s intRange) String() string { return humanize.Comma(s.min) + " to " + humanize.Comma(s.max) }

// intRanges has the range of every integer argument, by its JSON path without indexes. Decoders and rules use the same
// row.
var intRanges = map[string]intRange{
	"count":                        {1, sheaf.MaxPartitions},
	"priority":                     {1, 100},
	"copies":                       {1, 2},
	"keep":                         {1, 1000},
	"split.batch_size":             {1, sheaf.MaxPartitions},
	"split.limit":                  {1, sheaf.MaxPartitions},
	"split.partitions":             {1, sheaf.MaxPartitions},
	"split.rows.count":             {0, sheaf.MaxPartitions},
	"split.header":                 {1, 1000},
	"outputs.header":               {1, 1000},
	"parallelism.constant":         {1, sheaf.MaxPartitions},
	"task.worker.max_partitions":   {0, sheaf.MaxPartitions},
	"task.resources.cpu":           {1, 10_000_000}, // MHz, 3,000 cores
	"task.resources.cores":         {1, 100_000},
	"task.resources.pids":          {1, 4_194_304}, // the kernel's limit
	"task.resources.devices.count": {1, 1024},
	"retry.attempts":               {1, 100},
	"failure.on_exit.codes":        {0, 255},
	"affinities.weight":            {-100, 100},
	"multiregion.regions.count":    {1, sheaf.MaxPartitions},
}

// sizeRange is the range of a size argument.
type sizeRange struct{ min, max sheaf.Size }

func (s sizeRange) String() string {
	if s.max == maxSize {
		return s.min.String() + " or more"
	}
	return s.min.String() + " to " + s.max.String()
}

// thresholdRange describes the values of an argument of type [sheaf.Threshold].
const thresholdRange = "a non-negative integer, or 0% to 100%"

// maxSize is the largest value of a size.
const maxSize sheaf.Size = math.MaxInt64

// sizeRanges has the range of every size argument, like intRanges.
var sizeRanges = map[string]sizeRange{
	"split.max_bytes":       {1, maxSize},
	"task.resources.memory": {4 << 20, 64 << 40}, // from a container's own process to the largest machine
	"retry.max_memory":      {4 << 20, 64 << 40},
	"task.resources.disk":   {1 << 20, 1 << 50},
}

func sizeRangeFor(path string) sizeRange {
	s, ok := sizeRanges[strings.TrimPrefix(withoutIndexes(path), "reduce.")]
	if !ok {
		panic(fmt.Sprintf("jobspec: no range for size %q", path))
	}
	return s
}

// intRangeFor returns the range of the argument at path. Every task has the same ranges.
func intRangeFor(path string) intRange {
	s, ok := intRanges[strings.TrimPrefix(withoutIndexes(path), "reduce.")]
	if !ok {
		panic(fmt.Sprintf("jobspec: no range for %q", path))
	}
	return s
}

// withoutIndexes returns path without the indexes [n].
func withoutIndexes(path string) string {
	for {
		i := strings.IndexByte(path, '[')
		j := strings.IndexByte(path, ']')
		if i < 0 || j < i {
			return path
		}
		path = path[:i] + path[j+1:]
	}
}
