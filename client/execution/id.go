package execution

import (
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// reduceSuffix ends the core's ID of a run's reduce. The plus sign is invalid in run IDs, but valid in file names.
const reduceSuffix = "+reduce"

// RunKey is the core's ID for a run's executions of one kind. A reduce has a task of its own, so the core
// treats it as a run of its own.
func RunKey(run sheaf.RunID, kind wire.Kind) sheaf.RunID {
	if kind == wire.Kind_KIND_REDUCE {
		return run + reduceSuffix
	}
	return run
}

// BaseID is the ID by which the servers know r.
func (r *Run) BaseID() sheaf.RunID {
	return sheaf.RunID(strings.TrimSuffix(string(r.ID), reduceSuffix))
}

// Kind is the kind of r's executions.
func (r *Run) Kind() wire.Kind {
	if strings.HasSuffix(string(r.ID), reduceSuffix) {
		return wire.Kind_KIND_REDUCE
	}
	return wire.Kind_KIND_PARTITION
}

// ParseID parses an ID made by sheaf.NewExecutionID. A run's ID may contain dots itself.
func ParseID(id string) (run sheaf.RunID, partition, attempt uint32, ok bool) {
	j := strings.LastIndexByte(id, '.')
	if j < 0 {
		return "", 0, 0, false
	}
	i := strings.LastIndexByte(id[:j], '.')
	if i < 1 {
		return "", 0, 0, false
	}
	p, err := strconv.ParseUint(id[i+1:j], 10, 32)
	if err != nil {
		return "", 0, 0, false
	}
	a, err := strconv.ParseUint(id[j+1:], 10, 32)
	if err != nil {
		return "", 0, 0, false
	}
	return sheaf.RunID(id[:i]), uint32(p), uint32(a), true
}

// builtinID names a split or merge in logs; no driver sees it.
func builtinID(run sheaf.RunID, kind wire.Kind, attempt uint32) string {
	kindName := "split"
	if kind == wire.Kind_KIND_MERGE {
		kindName = "merge"
	}
	return string(run) + "." + kindName + "." + strconv.FormatUint(uint64(attempt), 10)
}
