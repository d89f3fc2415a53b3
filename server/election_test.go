package server_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/internal/testkit/inconclusive"
	"github.com/sheaf-run/agent/server/rpc"
)

func TestRegistrationWaitsForTheElection(t *testing.T) {
	t.Parallel()
	var hosts []*host
	var specs []serverSpec
	var join []string
	for i := range 2 {
		id := fmt.Sprint("s", i)
		spec := serverSpec{name: id, id: id, expect: 2, join: join, dir: tempDir(t), address: freeAddress(t), election: time.Second}
		h, pool := startMember(t, spec)
		hosts, specs, join = append(hosts, h), append(specs, spec), append(join, pool.Address())
	}
	i := slices.Index(hosts, awaitLeader(t, hosts))
	survivor, other, spec := hosts[i], hosts[1-i], specs[1-i]
	spec.join = join[i : i+1]
	conn, err := wire.Dialer{}.Server(survivor.address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	// knowsLeader sends an empty registration, which only a leader finds invalid.
	knowsLeader := func() bool {
		var trailer metadata.MD
		_, err := wire.NewServersClient(conn).Register(t.Context(), &wire.RegisterRequest{}, grpc.Trailer(&trailer))
		return status.Code(err) == codes.InvalidArgument || slices.Contains(trailer.Get(rpc.LeaderTrailer), spec.address)
	}
	loseQuorum := func() {
		if err := other.stop(); err != nil {
			t.Fatal(err)
		}
		for changed := survivor.LeaderChanged(); survivor.IsLeader(); changed = survivor.LeaderChanged() {
			<-changed
		}
	}

	loseQuorum()
	answer := make(chan bool)
	go func() { answer <- knowsLeader() }()
	select {
	case <-answer:
		t.Fatal("got an answer during the election, want none before its end")
	case <-time.After(spec.election / 2):
	}
	other, _ = startMember(t, spec)
	if !<-answer {
		inconclusive.Fatalf(t, "timed out waiting for a leader")
	}

	// Without a quorum no election ends, but the wait does.
	loseQuorum()
	for deadline := time.Now().Add(waitTimeout); knowsLeader(); {
		if time.Now().After(deadline) {
			t.Fatal("got a leader without a quorum, want none")
		}
	}
}
