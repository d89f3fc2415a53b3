// Package launch starts the nodes that a pool needs. It runs with the user's own credentials, outside of the cluster.
//
// A [Loop] compares the pool's demand with the launches that a [Launcher] lists. It keeps no state that it cannot find again, so it may
// be killed at any time. It never stops a node: a client exits by itself when it is idle.
package launch

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/hcl/v2/hclwrite"
	"github.com/zclconf/go-cty/cty"

	"github.com/sheaf-run/agent/sheaf"
)

// Launcher starts nodes. Its methods are called concurrently.
type Launcher interface {
	// Start requests one node, and returns the name of the launch. The client must get that name as `agent pool join -launch`.
	Start(ctx context.Context) (name string, err error)
	// List returns the launches of the pool, including those of earlier processes. It may omit those that have ended.
	List(ctx context.Context) ([]Launch, error)
	// Cancel withdraws a launch, unless it has begun to run.
	Cancel(ctx context.Context, name string) error
}

// ErrBusy marks an error of a scheduler that did not reply in time. It says nothing about the request, which may even have succeeded.
var ErrBusy = errors.New("the scheduler is busy")

// Launch is a request for one node.
type Launch struct {
	Name    string
	State   State
	Message string // the scheduler's reason for the state
}

// OOMKilled begins the message of a failed launch whose node was killed for its memory.
const OOMKilled = "OOMKilled"

// State is the state of a launch.
type State string

// The states of a launch.
const (
	Queued   State = "queued"
	Running  State = "running"
	Done     State = "done" // its client has exited with 0, or was stopped by the scheduler
	Failed   State = "failed"
	Rejected State = "rejected" // queued, but it can never run
)

// Node describes the nodes that a launcher starts.
type Node struct {
	Group    string // labels the launches of the pool
	Revision string // of the pool
	Template sheaf.PoolNode
	Lifetime time.Duration // 0: unlimited
	Args     []string      // of `agent pool join`, besides -token-file, -config and -launch
	Config   string        // content of the file for -config
	// Token returns a join token. It must never appear in arguments or job scripts.
	Token func(context.Context) (string, error)
}

// NodeFor describes the nodes of a pool.
func NodeFor(p sheaf.PoolStatus, token func(context.Context) (string, error)) Node {
	n := Node{Group: p.Group, Template: p.Node, Lifetime: time.Duration(p.Lifetime), Token: token, Config: clientConfig(p.Pool),
		Revision: p.Revision, Args: []string{"-idle", time.Duration(p.Idle).String()}}
	if n.Lifetime > 0 {
		n.Args = append(n.Args, "-until", n.Lifetime.String())
	}
	if p.Launcher != nil && p.Launcher.Config != "" {
		n.Config = p.Launcher.Config
	}
	return n
}

func quoteHCL(s string) string { return string(hclwrite.TokensForValue(cty.StringVal(s)).Bytes()) }

// clientConfig returns a client's configuration with those properties of the template that it does not measure itself.
func clientConfig(p sheaf.Pool) string {
	var b strings.Builder
	fmt.Fprintf(&b, "datacenter = %s\nclient {\n  class = %s\n  drivers = [", quoteHCL(p.Node.Datacenter), quoteHCL(p.Node.Class))
	for _, name := range p.Node.Drivers {
		fmt.Fprintf(&b, "%s, ", quoteHCL(name))
	}
	b.WriteString("]\n  attributes = {\n")
	for _, name := range slices.Sorted(maps.Keys(p.Node.Attributes)) {
		fmt.Fprintf(&b, "    %s = %s\n", quoteHCL(name), quoteHCL(p.Node.Attributes[name]))
	}
	b.WriteString("  }\n")
	if p.Node.Disk > 0 { // a scheduler may enforce it, and a shared disk shows more
		fmt.Fprintf(&b, "  resources { disk = \"%dB\" }\n", int64(p.Node.Disk))
	}
	for _, s := range p.Template().Sources {
		switch s.Scheme {
		case "file":
			fmt.Fprintf(&b, "  file_root %s { shared = true }\n", quoteHCL(s.Root))
		case "s3", "gs":
			fmt.Fprintf(&b, "  %s %s {\n    user_settings = true\n    writable = %t\n  }\n", s.Scheme, quoteHCL(s.Root), s.Writable)
		case "https":
			fmt.Fprintf(&b, "  https %s {}\n", quoteHCL(s.Root))
		}
	}
	return b.String() + "}\n"
}
