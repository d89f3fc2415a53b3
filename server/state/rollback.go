package state

import (
	"bufio"
	"fmt"
	"io"

	"github.com/sheaf-run/agent/sheaf"
)

// Rollback lists what a restore brings back, although operators may rely on its being gone.
type Rollback struct {
	Tokens     []*Token     // valid in the snapshot, and deleted since
	JoinTokens []*JoinToken // likewise
	Standing   []*Standing  // they catch up starts that were due since the snapshot, also those that have run
}

// FindRollback compares a snapshot with the present state. The tokens of another cluster's snapshot were not deleted here.
func FindRollback(r io.Reader, present *Snapshot, nowMs int64) (Rollback, error) {
	in := &frameReader{r: bufio.NewReaderSize(r, 1<<20)}
	var found Rollback
	var m meta
	for err := in.header(); ; {
		var kind byte
		var data []byte
		if err == nil {
			kind, data, err = in.section()
		}
		if err != nil {
			return found, fmt.Errorf("read the snapshot: %w", err)
		}
		switch sameCluster := m.Cluster.ID == present.Cluster().ID; {
		case kind == kindEnd:
			return found, nil
		case kind == kindMeta:
			err = decodeStrict(data, &m)
		case kind == kindToken && sameCluster:
			err = appendIf(&found.Tokens, data, func(t *Token) bool {
				current := present.Token(t.Accessor)
				return !t.Revoked && !t.Expired(nowMs) && (current == nil || current.Revoked)
			})
		case kind == kindJoinToken && sameCluster:
			err = appendIf(&found.JoinTokens, data, func(t *JoinToken) bool {
				return t.ExpiresMs > nowMs && present.JoinToken(t.ID) == nil
			})
		case kind == kindStanding:
			err = appendIf(&found.Standing, data, func(x *Standing) bool {
				return x.NextMs != 0 && x.NextMs <= nowMs && x.Job().Periodic.CatchUp != sheaf.CatchUpNone
			})
		}
	}
}

// appendIf decodes a row, and appends it to list if it matches.
func appendIf[T any](list *[]*T, data []byte, matches func(*T) bool) error {
	row := new(T)
	if err := decodeStrict(data, row); err != nil {
		return err
	}
	if matches(row) {
		*list = append(*list, row)
	}
	return nil
}
