package server

import (
	"time"

	"github.com/sheaf-run/agent/data/rows"
	"github.com/sheaf-run/agent/server/scheduler"
	"github.com/sheaf-run/agent/sheaf"
)

// RetryKind selects the partitions that a retry runs again.
type RetryKind string

// The kinds of retry.
const (
	RetryFailed     RetryKind = "failed"     // failed and cancelled ones
	RetryPartitions RetryKind = "partitions" // the given ones
	RetryLost       RetryKind = "lost"       // committed partitions with outputs on lost nodes
)

// RunChange changes the scheduling of a run. nil fields do not change.
type RunChange struct {
	Paused      *bool // paused: nothing more is placed; running executions continue
	Priority    *int  // 1..100
	Parallelism *int  // maximum number of concurrent executions; 0 means no limit
	// Management is set if a management token sets Paused. Only such a token releases its hold.
	Management bool
}

// RunResult is the result of a submission, or of another change to a run.
type RunResult struct {
	Run     sheaf.RunStub
	Index   uint64 // raft index of the change
	Created bool   // false if the run existed before
}

// Progress has the leader's measurements of an active run. They are not in the log.
type Progress struct {
	Rate            float64 // partitions ended per second, recently
	ETALow, ETAHigh time.Duration
	ETA             bool              // whether ETALow and ETAHigh are set
	Running         sheaf.Ranges      // assigned partitions that have started, according to the clients
	Slowest         []sheaf.Partition // longest running, at most 3
	Waiting         []string          // the reasons why the run waits, in words
	Stuck           string            // why nothing of it runs or ends; empty if it is only queued on its nodes
	Backups         int               // running backups of slow partitions
	Regions         []sheaf.RunRegion // of a run over several regions
}

// Explanation gives the reasons for the state of a run or partition.
type Explanation struct {
	Run       sheaf.RunID           `json:"run"`
	Status    sheaf.RunStatus       `json:"status"`
	Error     string                `json:"error,omitempty"` // of the run; it is also a line of Summary
	Summary   []string              `json:"summary"`         // in words, most important first
	Placement scheduler.Explanation `json:"placement"`
	Partition *sheaf.Partition      `json:"partition,omitempty"`
}

// Member is a server of the region.
type Member struct {
	ID      string `json:"id"`
	Name    string `json:"name,omitempty"` // in gossip; empty if gossip does not know the server
	Version string `json:"version,omitempty"`
	Address string `json:"address"` // host:port of its RPC listener
	HTTP    string `json:"http,omitempty"`
	Leader  bool   `json:"leader"`
	Voter   bool   `json:"voter"`
	Alive   bool   `json:"alive"` // according to gossip

	// The leader's view of the server; nil on followers.
	Health *Health `json:"health,omitempty"`
}

// Health is the health of a server, as the leader sees it.
type Health struct {
	Healthy     bool           `json:"healthy"`
	StableSince time.Time      `json:"stable_since"` // time of the last change of Healthy
	LastContact sheaf.Duration `json:"last_contact"` // time since the last contact with the leader; negative if never
	LastTerm    uint64         `json:"last_term"`
	LastIndex   uint64         `json:"last_index"`
}

// SubmitOptions are the options of a submission.
type SubmitOptions struct {
	Paused bool // paused: nothing is placed until a Change releases the run
	Rerun  bool // do not reuse results of earlier runs, even if the job has reuse set
	// Rows is the table of a job with rows. The job itself has its size and digest.
	Rows *rows.Encoded
}
