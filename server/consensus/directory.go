package consensus

import (
	"crypto/rand"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	raftboltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/internal/filelock"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/netfs"
	"github.com/sheaf-run/agent/sheaf"
)

// dirFormat returns the format of a data directory whose log is at a level; see package level. Programs that do not support the level
// reject the directory by its format.
func dirFormat(level uint32) int { return 1 + int(level) }

// lockTimeout is how long to wait for an agent that is being replaced to release its directory.
const lockTimeout = time.Second

// lockPollInterval is the delay between attempts: the kernel does not report the release of a lock.
const lockPollInterval = 10 * time.Millisecond

// Identity identifies the owner of a data directory. It is written before any other file, and read before any other
// file is opened.
type Identity struct {
	Format  int    `json:"format"`
	Server  string `json:"server"` // ID among the servers
	Region  string `json:"region"`
	Cluster string `json:"cluster,omitempty"` // once known
	Opened  bool   `json:"opened"`            // the log was created; before that nothing was acknowledged
	CopyOf  string `json:"copy_of,omitempty"` // see MarkCopy; not in the checksum, for earlier versions
}

// NewID returns a random ID of 32 hexadecimal digits.
func NewID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// ReadIdentity returns the server's identity from a data directory, and creates one if there is none. If id is empty,
// it uses the existing ID or a new one. The directory of another server or region, or of a newer version, is
// ErrForeign and is left unchanged. A nil disk syncs a new identity.
func ReadIdentity(disk *durable.Disk, dataDir, id, region string) (Identity, error) {
	path := filepath.Join(dataDir, "raft", "identity.json")
	data, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		if _, err := os.Stat(filepath.Join(dataDir, "raft", logName)); err == nil {
			return Identity{}, corruptionError(path, "the identity file", fs.ErrNotExist)
		}
		if id == "" {
			id = NewID()
		}
		identity := Identity{Format: dirFormat(level.First), Server: id, Region: region}
		return identity, identity.write(disk, dataDir)
	}
	if err != nil {
		return Identity{}, fmt.Errorf("read the server's identity: %w", err)
	}
	var form struct {
		Identity
		Sum string `json:"sum"`
	}
	if err := json.Unmarshal(data, &form); err != nil {
		return Identity{}, corruptionError(path, "the identity file", err)
	}
	identity := form.Identity
	switch {
	case identity.Format > dirFormat(level.Newest):
		return Identity{}, newerFormatError(dataDir, identity.Format)
	case form.Sum != identity.checksum():
		return Identity{}, corruptionError(path, "the identity file", errChecksum)
	case identity.Region != region:
		return Identity{}, foreignDirError(dataDir, fmt.Sprintf("it belongs to region %q, not %q", identity.Region, region))
	case id != "" && identity.Server != id:
		return Identity{}, foreignDirError(dataDir, fmt.Sprintf("it belongs to server %q, not %q", identity.Server, id))
	case identity.CopyOf != "":
		return Identity{}, copiedDirError(dataDir, identity.CopyOf)
	}
	return identity, nil
}

func (identity Identity) checksum() string {
	return fmt.Sprintf("%08x",
		crc(fmt.Sprintf("%d %q %q %q %t", identity.Format, identity.Server, identity.Region, identity.Cluster, identity.Opened)))
}

// write stores the identity. A nil disk syncs it.
func (identity Identity) write(disk *durable.Disk, dataDir string) error {
	dir := filepath.Join(dataDir, "raft")
	if err := disk.MkdirAll(dir, 0o700); err != nil {
		return fmt.Errorf("create the raft directory: %w", err)
	}
	data, err := json.Marshal(struct {
		Identity
		Sum string `json:"sum"`
	}{identity, identity.checksum()})
	if err != nil {
		return fmt.Errorf("encode the server's identity: %w", err)
	}
	if err := disk.WriteFile(filepath.Join(dir, "identity.json"), append(data, '\n')); err != nil {
		return fmt.Errorf("write the server's identity: %w", err)
	}
	return nil
}

// disk returns what syncs the node's small files.
func (n *Node) disk() *durable.Disk {
	if n.config.Temporary {
		return durable.Temporary()
	}
	return nil
}

// logName is the name of the log file in the raft directory.
const logName = "log.db"

// lockDirectory locks the directory against other agents until the file is closed.
func lockDirectory(dir string) (*os.File, error) {
	f, err := os.OpenFile(filepath.Join(dir, "lock"), os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, fmt.Errorf("lock the raft directory: %w", err)
	}
	for deadline := time.Now().Add(lockTimeout); !filelock.Try(f, filelock.Exclusive); time.Sleep(lockPollInterval) {
		if time.Now().After(deadline) {
			f.Close()
			return nil, sheaf.Conflict.Errorf("raft directory %s is in use by another agent", dir).WithField("data_dir").
				WithHint("stop that agent, or use another data directory")
		}
	}
	return f, nil
}

// openLog opens the log file after its pages were checked. If bbolt panics anyway, it returns an error that names the
// file.
func openLog(path string, noSync bool) (s store, err error) {
	defer func() {
		if r := recover(); r != nil {
			s, err = nil, corruptionError(path, "the file", fmt.Errorf("%v", r))
		}
	}()
	f, err := os.Open(path)
	if err == nil {
		st, statErr := f.Stat()
		if statErr == nil && st.Size() > 0 {
			err = checkPages(f)
		}
		f.Close()
		if errors.Is(err, errPages) {
			return nil, corruptionError(path, "the file", err)
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("open the raft log: %w", err)
	}
	bolt, err := raftboltdb.New(raftboltdb.Options{
		// NFS drops the pages that its server rejects, and bbolt crashes if it learns of that after their transaction.
		Path: path, NoSync: noSync && !netfs.Has(filepath.Dir(path)),
		// The list of free pages is rebuilt when the file is opened, instead of being written with every entry.
		BoltOptions: &bbolt.Options{Timeout: lockTimeout, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType,
			InitialMmapSize: initialMmap, NoGrowSync: noSync},
	})
	if err != nil {
		return nil, fmt.Errorf("open the raft log %s: %w", path, err)
	}
	return bolt, nil
}

// initialMmap is the initial address space of the log's memory map: growing the map blocks readers and writers. It
// does not use memory.
const initialMmap = 256 << 20
