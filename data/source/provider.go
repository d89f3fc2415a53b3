package source

import (
	"context"
	"io"

	"github.com/sheaf-run/agent/data/source/httpio"
	"github.com/sheaf-run/agent/sheaf"
)

// Provider sets up a scheme on a node. Each package in the table of sheaf/schemes exports one as Provide. It returns the
// scheme's opener, and the roots that the node advertises to the servers. Jobs are placed only on nodes with a matching root.
type Provider func(Env) (Opener, []sheaf.NodeSource, error)

// Env is what a node offers to a [Provider].
type Env struct {
	Files    []Root                 // the local directories that jobs may read
	User     func() (uint32, error) // see [Config]
	Throttle *httpio.Throttle       // shared by all schemes
	Settings any                    // of this scheme, in a type that its package defines; nil if there are none
}

// Cache stores files created from downloads. The Cache of data/cache is one.
type Cache interface {
	// GetOrCreate returns the path of a file. It calls create to create the file unless a file of that name exists; name must
	// describe the content completely. The file stays until release is called.
	GetOrCreate(ctx context.Context, name string,
		create func(ctx context.Context, w io.Writer) error) (path string, release func(), err error)
}
