package agent

import (
	"context"
	"os"
	"time"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// clientNode is a client of this process. Package client implements it, and only files for Linux import that package, because
// its drivers need Linux.
type clientNode interface {
	Run(context.Context) error
	Ready() <-chan struct{}
	ID() sheaf.NodeID
	Cluster() string
	Dir() string
	AwaitSession(context.Context) bool
	Busy(context.Context) bool
	Flush(context.Context)
	OpenOutput(sheaf.RunID, sheaf.File, sheaf.Part) (*os.File, error)
	NoteLink(sheaf.RunID, sheaf.File, sheaf.Part) error
	RecordLinks(arePlaced bool, since time.Time)
	CheckLinks(ctx context.Context, mayReuse func(sheaf.RunID, int, uint32) bool, lose func(*wire.Lacking) error) ([]string, error)
	RestoreCheckpoint(ctx context.Context, run sheaf.RunID, partition int, attempt uint32, digest [32]byte, dir string) error
	GotCheckpoints() bool
}

// errNeedsLinux is the error for running tasks on another system.
var errNeedsLinux = sheaf.Unsupported.New("this system cannot run tasks: clients need Linux").WithField("client").
	WithHint("use a cluster: set SHEAF_ADDR or -address to one of its agents")
