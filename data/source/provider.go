package source

import (
	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/sheaf"
)

// Provider sets up a scheme on a node. Each package in the table of internal/schemes exports one as Provide. It returns the
// scheme's opener, and the roots that the node advertises to the servers. Jobs are placed only on nodes with a matching root.
type Provider func(Env) (Opener, []sheaf.NodeSource, error)

// Env is what a node offers to a [Provider].
type Env struct {
	Files    []Root                 // the local directories that jobs may read
	User     func() (uint32, error) // see [Config]
	Throttle *httpio.Throttle       // shared by all schemes
	Settings any                    // of this scheme, in a type that its package defines; nil if there are none
}
