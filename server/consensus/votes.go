package consensus

import (
	"errors"
	"io"
	"log/slog"
	"sync"
	"syscall"

	"github.com/hashicorp/raft"
)

// voteFilter is raft's transport. It counts a vote only if it comes from the server that the request was meant for. Raft dials by address:
// if a server's disk was replaced, an empty server responds at that address and votes for anybody, and entries that its predecessor had
// acknowledged would be lost silently.
type voteFilter struct {
	*router
	voters func() int
	log    *slog.Logger

	mu              sync.Mutex
	replacementTerm map[bool]uint64 // the last term in which a replacement's vote counted; the key is whether it was a pre-vote
	warned          map[string]bool // replacements that were reported, by ID
}

func newVoteFilter(t *router, voters func() int, log *slog.Logger) *voteFilter {
	return &voteFilter{router: t, voters: voters, log: log, replacementTerm: map[bool]uint64{}, warned: map[string]bool{}}
}

// RequestVote implements raft.Transport.
func (b *voteFilter) RequestVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestVoteRequest,
	resp *raft.RequestVoteResponse) error {
	err := retryClosed(func() error { return b.router.RequestVote(id, target, args, resp) })
	resp.Granted = err == nil && resp.Granted && b.counts(id, string(resp.ID), target, args.Term, false)
	return err
}

// RequestPreVote implements raft.WithPreVote.
func (b *voteFilter) RequestPreVote(id raft.ServerID, target raft.ServerAddress, args *raft.RequestPreVoteRequest,
	resp *raft.RequestPreVoteResponse) error {
	err := retryClosed(func() error { return b.router.RequestPreVote(id, target, args, resp) })
	resp.Granted = err == nil && resp.Granted && b.counts(id, string(resp.ID), target, args.Term, true)
	return err
}

// retryClosed retries a request whose connection had been closed. The transport keeps idle connections, and those to a server that has
// restarted since would each cost its vote, and often a whole election.
func retryClosed(request func() error) (err error) {
	for range maxPool + 1 {
		err = request()
		if !errors.Is(err, io.EOF) && !errors.Is(err, syscall.EPIPE) && !errors.Is(err, syscall.ECONNRESET) {
			return err
		}
	}
	return err
}

// counts reports whether a vote of the server voter counts as the vote of id, the addressee. With an even number of voters, the vote of one
// replacement may count: the other votes still outnumber the servers that can lack a committed entry.
func (b *voteFilter) counts(id raft.ServerID, voter string, target raft.ServerAddress, term uint64, pre bool) bool {
	if voter == "" || voter == string(id) {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if n := b.voters(); n > 0 && n%2 == 0 && b.replacementTerm[pre] < term {
		b.replacementTerm[pre] = term
		return true
	}
	if !b.warned[voter] {
		b.warned[voter] = true
		b.log.Warn(
			"ignoring the vote of a server that replaced another; if too many voters are permanently lost, see agent operator raft recover",
			"server", voter, "replaces", id, "address", target)
	}
	return false
}
