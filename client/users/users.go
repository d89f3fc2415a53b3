// Package users gives each namespace a user ID of its own on a node.
//
// An ID is never given to a second namespace, because files anywhere on the machine may still belong to it. The search for a free ID
// begins at a hash of the name. So a namespace usually has the same ID on all nodes, and again after a data directory is lost.
package users

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/user"
	"strconv"
	"strings"
	"sync"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/sheaf"
)

// The limits of IDs. Lower ones belong to the system, and many programs read higher ones as negative.
const minID, maxID = 1000, 1<<31 - 1

// Range is a range of IDs, with both ends. The zero value is none.
type Range struct{ First, Last uint32 }

// ParseRange parses FIRST-LAST.
func ParseRange(s string) (Range, error) {
	first, last, _ := strings.Cut(s, "-")
	a, errFirst := strconv.ParseUint(first, 10, 32)
	b, errLast := strconv.ParseUint(last, 10, 32)
	inRange := minID <= a && a <= b && b <= maxID
	if errFirst != nil || errLast != nil || !inRange {
		return Range{}, sheaf.Invalid.Errorf("invalid range of user IDs %q", s).WithField("client.exec.users").
			WithLimitf("%d to %d", minID, maxID).WithHint(`write the first and the last ID, as in "200000-200999"`)
	}
	return Range{uint32(a), uint32(b)}, nil
}

// Table has the IDs of namespaces. Its methods may be called concurrently.
type Table struct {
	path string
	ids  Range

	mu     sync.Mutex
	owners map[uint32]string // namespaces by ID, also outside of ids if that has changed
}

// Open reads the table in a file, which need not exist.
func Open(path string, ids Range) (*Table, error) {
	t := &Table{path: path, ids: ids, owners: map[uint32]string{}}
	data, err := os.ReadFile(path)
	if err == nil {
		var stored map[uint32]string
		err = json.Unmarshal(data, &stored)
		maps.Copy(t.owners, stored)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, sheaf.Invalid.Errorf("read the users of namespaces from %s", path).WithCause(err).
			WithHint("restore the file, or delete it and choose a range in exec.users that was never used")
	}
	return t, nil
}

// ID returns the user and group ID of a namespace. A new one is durable before it is returned.
func (t *Table) ID(namespace string) (uint32, error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	var known uint32
	for id, owner := range t.owners {
		if owner == namespace && id >= t.ids.First && id <= t.ids.Last {
			known = max(known, id)
		}
	}
	if known != 0 {
		return known, nil
	}
	sum := sha256.Sum256([]byte(namespace))
	size := t.ids.Last - t.ids.First + 1
	start := binary.BigEndian.Uint32(sum[:]) % size
	for i := range size {
		id := t.ids.First + (start+i)%size
		_, taken := t.owners[id]
		if taken || hasAccount(id) {
			continue
		}
		t.owners[id] = namespace
		data, _ := json.MarshalIndent(t.owners, "", "  ") // numbers and strings
		if err := durable.WriteFile(t.path, append(data, '\n')); err != nil {
			delete(t.owners, id)
			return 0, fmt.Errorf("record the user of namespace %q: %w", namespace, err)
		}
		return id, nil
	}
	return 0, sheaf.Unavailable.Errorf("no user ID is left for namespace %q in %d-%d", namespace, t.ids.First, t.ids.Last).
		WithHint("widen exec.users in the configuration of the client")
}

// hasAccount reports whether the machine has a user or a group with an ID.
func hasAccount(id uint32) bool {
	s := strconv.FormatUint(uint64(id), 10)
	_, userErr := user.LookupId(s)
	_, groupErr := user.LookupGroupId(s)
	return userErr == nil || groupErr == nil
}
