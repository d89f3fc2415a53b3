package filelock

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/sheaf-run/agent/internal/netfs"
)

// maxClaimBytes exceeds the line of any claim.
const maxClaimBytes = 512

// HeldError is about a file that another process has.
type HeldError struct {
	Host string // "" for this one, or if it is unknown
	PID  int    // 0 if it is unknown
	// IsUnsure says that no lock shows whether the process is still alive.
	IsUnsure bool
}

func (e *HeldError) Error() string {
	switch {
	case e.Host != "":
		return fmt.Sprintf("PID %d on host %q", e.PID, e.Host)
	case e.PID != 0:
		return fmt.Sprint("PID ", e.PID)
	}
	return "another process"
}

// Claim is an exclusive lock that also holds where locks do not: its file can name the host and the process.
type Claim struct {
	*os.File
	isGlobal bool // the lock excludes all machines whose own locks do
	isBlank  bool // the file named nobody
	stop     func()
}

// Take locks an open file, unless that names a process which may be alive. Then it closes the file and returns a [HeldError].
func Take(f *os.File) (*Claim, error) {
	lockErr := lock(f, Exclusive, false)
	c := &Claim{File: f, isGlobal: lockErr == nil && netfs.HasGlobalLocks(f)}
	var other HeldError
	var tag, start string
	var wasGlobal bool
	n, _ := fmt.Fscanf(io.NewSectionReader(f, 0, maxClaimBytes), "%q %d %s %t %s", &other.Host, &other.PID, &tag, &wasGlobal, &start)
	c.isBlank = n < 2
	isHere := other.Host == hostName() && (tag == "" || tag == hostTag()) // 0.6.0 has written no tag
	if isHere {
		other.Host = ""
	}
	// A lock that is not global may not even reach another mount on this machine.
	hasDied := isHere && (!mayBeRunning(other.PID) || hasEnded(other.PID, start))
	switch {
	case errors.Is(lockErr, errBusy), !IsLinked(f):
	case c.isBlank, c.isGlobal && wasGlobal, hasDied, hasExpired(f.Name()):
		return c, nil
	default:
		other.IsUnsure = true
	}
	_ = f.Close() // nothing was written
	return nil, &other
}

// IsProof reports whether the claim shows that whoever has created its directory is dead. That process may have yet to sign.
func (c *Claim) IsProof() bool { return c.isGlobal || !c.isBlank || hasExpired(c.Name()) }

// Sign writes this process into the file, and gives signs of life until Close.
func (c *Claim) Sign() error {
	_, start := readProcess(os.Getpid())
	_, err := c.WriteAt(fmt.Appendf(nil, "%q %d %s %t %s\n", hostName(), os.Getpid(), hostTag(), c.isGlobal, start), 0)
	if err == nil && netfs.Has(filepath.Dir(c.Name())) {
		err = c.Sync()
	}
	if c.stop = KeepAlive(c.Name()); c.isGlobal { // a full disk must not prevent its cleanup
		return nil
	}
	return err
}

// Close ends the claim.
func (c *Claim) Close() error {
	if c.stop != nil {
		_ = c.Truncate(0) // otherwise it ends as after a kill
	}
	return c.Abandon()
}

// Abandon ends the claim as a kill would.
func (c *Claim) Abandon() error {
	if c.stop != nil {
		c.stop()
	}
	return c.File.Close()
}
