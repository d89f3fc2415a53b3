package executor

import (
	"log/slog"
	"time"

	"github.com/sheaf-run/agent/client/devices"
	"github.com/sheaf-run/agent/client/diskgc"
	"github.com/sheaf-run/agent/client/executor/driverpool"
	"github.com/sheaf-run/agent/client/executor/holder"
	"github.com/sheaf-run/agent/client/executor/uplink"
	"github.com/sheaf-run/agent/client/sandbox"
	"github.com/sheaf-run/agent/client/secret"
	"github.com/sheaf-run/agent/client/setup"
	"github.com/sheaf-run/agent/client/statedb"
	"github.com/sheaf-run/agent/client/stored"
	"github.com/sheaf-run/agent/client/users"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// Config configures an Executor. The caller keeps ownership of everything in it, and nothing changes it.
type Config struct {
	Node          sandbox.Node
	Resources     sheaf.Resources
	Slots         int
	MaxConcurrent int // concurrent executions, whatever resources are free; 0: no limit
	// EnforceDefaults keeps the defaults of memory, disk and processes as limits.
	EnforceDefaults bool
	// IsTemporary means that no execution has to outlive this process.
	IsTemporary bool
	// IsLocal means that the client is that of a local command.
	IsLocal bool
	// HasShell means that the exec driver has a localexec.Shell, and so enforces memory without cgroups too.
	HasShell     bool
	Devices      *devices.Inventory // until SetDevices
	Drivers      driverpool.Config
	Link         uplink.Config
	Dir          string // the client's
	TempDir      string // for spools
	Store        *store.Store
	Files        *stored.Files // reads from Store
	State        *statedb.DB
	Spaces       *sandbox.Root
	Secrets      *secret.Files
	Environments *setup.Store
	SetupHost    setup.Host
	Isolation    Isolation
	Sources      source.Config
	Cache        source.Cache
	CacheBytes   int64 // its limit
	Destinations publish.Config
	// PrefetchBytes limits the bytes that are fetched or staged for partitions before they begin.
	PrefetchBytes int64
	// Peer connects to the service of another node.
	Peer func(id sheaf.NodeID) (client wire.NodesClient, done func(), err error)
	// PeerAt connects to the service of the node at an address.
	PeerAt func(address string) (wire.NodesClient, error)
	Room   holder.Room
	// Space frees the disk for executions and pushes.
	Space *diskgc.Space
	// BeforeAttempt is called before a worker gets a partition; see localexec.Shell. It may be nil.
	BeforeAttempt func(partition int) error
	// StartInterval is that of localexec.Shell.
	StartInterval time.Duration
	// OnLateOutput is that of localexec.Shell. It may be nil.
	OnLateOutput func(localexec.LateOutput)
	// Transient makes the executor push its results to other nodes, instead of keeping them.
	Transient bool
	// SharedSignal means that a SIGTERM for the client may reach its tasks too.
	SharedSignal bool
	// Keys are updated from the leader's messages.
	Keys   *datatoken.Keys
	Logger *slog.Logger
}

// Isolation describes how the driver exec isolates its programs.
type Isolation struct {
	SparesAdministrators bool     // their tasks are not isolated
	ClosedDirs           []string // in which isolated tasks can neither list nor create files
	// Enabled means that of the client's directory, programs see only their mounts and their working directory.
	Enabled bool
	Users   *users.Table // nil if programs run as the client's user
}
