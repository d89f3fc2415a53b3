package scheduler

import (
	"fmt"
	"strings"

	"github.com/sheaf-run/agent/server/match"
	"github.com/sheaf-run/agent/sheaf"
)

// Code is the machine-readable reason why a node was rejected; Reason.Text is the readable one.
type Code = match.Code

// The codes, in the order in which a node is tested; the first one that applies is reported. The codes of package
// match name requirements that the node itself does not meet.
const (
	Down          Code = "down"       // declared lost, or considered dead by gossip
	Ineligible    Code = "ineligible" // an operator has excluded it from new work
	Joining       Code = "joining"    // registered, but not reconciled yet
	Outdated      Code = "outdated"   // its version does not support the run
	Transient          = match.Transient
	Datacenter         = match.Datacenter
	NoDriver           = match.NoDriver
	Unhealthy          = match.Unhealthy
	Constraint         = match.Constraint
	NoSource           = match.NoSource
	NoFile             = match.NoFile
	NoDestination      = match.NoDestination
	CPU                = match.CPU
	Memory             = match.Memory
	Disk               = match.Disk
	Pids               = match.Pids
	Devices            = match.Devices
	Unsuitable    Code = "unsuitable_driver" // the task needs mounts or isolation that the driver lacks there
	Pinned        Code = "pinned"            // the work is bound to another node's files
	OtherRegion   Code = "elsewhere"         // another region, for work that stays in the home region
	Rejecting     Code = "refusing"          // the client reports that it takes no work
	Prepare       Code = "prepare_failed"    // the node could not prepare the image or module
	Unreachable   Code = "unreachable"       // nobody could read its outputs, and another node can take the work
	Full          Code = "full"              // suitable, but has its share of this run already
	Failing       Code = "failing"           // executions of other runs fail there, so that other nodes come first
	Narrow        Code = "narrow"            // runs fewer executions than fit, by what it has measured of them
	DataLocality  Code = "near"              // has data of the run: a reason for the node, not against it
)

// Reason explains why one or more nodes take no further work of a run.
type Reason struct {
	Code  Code           `json:"code"`
	Text  string         `json:"text"` // one sentence, with the numbers
	Nodes []sheaf.NodeID `json:"nodes"`
}

// Explanation describes the nodes as one evaluation saw them.
type Explanation struct {
	Nodes    int      `json:"nodes"`    // all known nodes
	Feasible int      `json:"feasible"` // could take the work, now or once they have capacity
	Reasons  []Reason `json:"reasons,omitempty"`
	// Preferred lists nodes that get work before or after others, or less of it, and why.
	Preferred []Reason `json:"preferred,omitempty"`
}

// Placeable reports whether any node could take the work, now or later.
func (e Explanation) Placeable() bool { return e.Feasible > 0 }

// maxReasonsShown is how many reasons Text spells out.
const maxReasonsShown = 4

// Text returns the reasons in one sentence, each with its number of nodes, or "" if there are none.
func (e Explanation) Text() string {
	var parts []string
	for i, r := range e.Reasons {
		if i == maxReasonsShown {
			parts = append(parts, fmt.Sprintf("and %d more reasons", len(e.Reasons)-i))
			break
		}
		subject := fmt.Sprintf("%d nodes", len(r.Nodes))
		if len(r.Nodes) == 1 {
			subject = sheaf.OnNode(r.Nodes[0])
		}
		parts = append(parts, subject+": "+r.Text)
	}
	return strings.Join(parts, "; ")
}
