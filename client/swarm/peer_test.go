package swarm

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// pipe is either end of a stream.
type pipe[In, Out any] struct {
	grpc.ClientStream
	grpc.ServerStream
	ctx context.Context
	in  chan *In
	out chan *Out
}

func (p pipe[In, Out]) Context() context.Context { return p.ctx }
func (pipe[In, Out]) SendMsg(any) error          { return errors.ErrUnsupported }
func (pipe[In, Out]) RecvMsg(any) error          { return errors.ErrUnsupported }
func (p pipe[In, Out]) Send(m *Out) error        { p.out <- m; return nil }

func (p pipe[In, Out]) Recv() (*In, error) {
	select {
	case m := <-p.in:
		return m, nil
	case <-p.ctx.Done():
		return nil, io.EOF
	}
}

var errCorrupt = errors.New("corrupt")

// testSwarm shares a file whose parts end within blocks. Peer "first" has the fault.
type testSwarm struct {
	Coordinator
	fault      string
	content    []byte
	peers      map[sheaf.NodeID]*Peer
	holderCtx  context.Context
	holderSent atomic.Int64
}

func (s *testSwarm) file(node sheaf.NodeID) *File {
	f := &File{Activity: &Activity{}, Parts: []Part{
		{Size: 100_001}, {Start: 100_001}, {Start: 100_001, Size: 199_999, IsLocal: node == "first"}, {Start: 300_000, Size: 700_000},
	}}
	f.Connect = func(ctx context.Context) (wire.Nodes_SwarmClient, error) {
		ctx, cancel := context.WithCancel(ctx)
		context.AfterFunc(s.holderCtx, cancel)
		requests, orders := make(chan *wire.SwarmRequest, maxBlocks), make(chan *wire.SwarmOrder, maxBlocks)
		go func() {
			defer cancel()
			s.Serve(ctx, node, (<-requests).GetFile(), pipe[wire.SwarmRequest, wire.SwarmOrder]{ctx: ctx, in: requests, out: orders})
		}()
		return pipe[wire.SwarmOrder, wire.SwarmRequest]{ctx: ctx, in: orders, out: requests}, nil
	}
	f.Open = func(ctx context.Context, peer sheaf.NodeID, part int, offset, length int64) (_ io.ReadCloser, err error) {
		time.Sleep(100 * time.Millisecond)
		if s.fault == "slow" && (node == "first" || peer == "first") {
			time.Sleep(500 * time.Millisecond)
		}
		data := make([]byte, length)
		switch {
		case peer == "":
			s.holderSent.Add(int64(copy(data, s.content[f.Parts[part].Start+offset:])))
		case peer == "first" && s.fault == "corrupt":
		case peer == "first" && s.fault == "truncated":
			data = data[1:]
		case peer == "first" && s.fault == "silent":
			<-ctx.Done()
			err = ctx.Err()
		default:
			err = s.peers[peer].Serve(&wire.ReadSharedRequest{Key: f.Key[:], Part: uint32(part), Offset: offset, Length: length},
				func(sheaf.RunID) bool { return s.fault != "rejected token" },
				func(r io.Reader) error { _, err := io.ReadFull(r, data); return err })
		}
		return io.NopCloser(bytes.NewReader(data)), err
	}
	f.Verify = func(r io.Reader) error {
		got, err := io.ReadAll(r)
		if err == nil && !bytes.Equal(got, s.content) {
			return errCorrupt
		}
		return err
	}
	return f
}

func (s *testSwarm) fetch(t *testing.T, node sheaf.NodeID) error {
	to, err := os.Create(filepath.Join(t.TempDir(), "f"))
	if err != nil {
		return err
	}
	defer to.Close()
	if s.fault == "evicted" {
		defer os.Remove(to.Name())
	}
	ctx, cancel := context.WithTimeout(t.Context(), linger)
	defer cancel()
	return s.peers[node].Fetch(ctx, s.file(node), to)
}

// TestPeers: three readers join one that has the file.
func TestPeers(t *testing.T) {
	for fault, want := range map[string]struct {
		err                  string
		minCopies, maxCopies float64 // from the holder, with that for the first reader
	}{
		"none":           {"<nil>", 1, 1.1},
		"slow":           {"<nil>", 1.5, 3},
		"evicted":        {"<nil>", 1, 1.1},
		"silent":         {"<nil>", 2, 2.2},
		"truncated":      {"<nil>", 2, 2.2},
		"rejected token": {"<nil>", 4, 4},
		"corrupt":        {"corrupt", 1, 4},
		"dead holder":    {"the holder has ended the swarm: EOF", 1, 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, kill := context.WithCancel(t.Context())
			defer kill()
			s := &testSwarm{fault: fault, content: make([]byte, 1e6), holderCtx: ctx,
				peers: map[sheaf.NodeID]*Peer{"first": {}, "a": {}, "b": {}, "c": {}}}
			rand.NewChaCha8([32]byte{}).Read(s.content)
			if err := s.fetch(t, "first"); err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			if fault == "dead holder" {
				time.AfterFunc(250*time.Millisecond, kill)
			}
			var readers sync.WaitGroup
			for _, node := range []sheaf.NodeID{"a", "b", "c"} {
				readers.Go(func() {
					if err := s.fetch(t, node); fmt.Sprint(err) != want.err {
						t.Errorf("%s: got %v, want %s", fault, err, want.err)
					}
				})
			}
			readers.Wait()
			if got := float64(s.holderSent.Load()); got < want.minCopies*1e6 || got > want.maxCopies*1e6 {
				t.Errorf("%s: got %.0f bytes from the holder, want %v to %v MB", fault, got, want.minCopies, want.maxCopies)
			}
			time.Sleep(2 * linger)
			synctest.Wait()
			if offers := s.peers["a"].offers; len(offers)+len(s.groups) > 0 {
				t.Errorf("%s: got %d offers and %d groups when idle, want none", fault, len(offers), len(s.groups))
			}
		})
	}
}

// TestOfferLimit: at the limit a new file replaces the oldest complete one, and is rejected if all are still being fetched.
func TestOfferLimit(t *testing.T) {
	var p Peer
	var left []int
	add := func(id int) error {
		return p.add(newDownload(&File{Parts: []Part{{Size: 1}}}, nil, nil, func(error) { left = append(left, id) }))
	}
	for id := range maxOffers {
		if err := add(id); err != nil {
			t.Fatalf("offer %d: got %v, want no error", id, err)
		}
	}
	if err := add(maxOffers); err == nil || len(p.offers) != maxOffers {
		t.Fatalf("no complete file: got %d offers and error %v, want %d and an error", len(p.offers), err, maxOffers)
	}
	oldest, newer := p.offers[3], p.offers[7]
	oldest.has, newer.has = oldest.all, newer.all
	if err := add(maxOffers); err != nil || len(p.offers) != maxOffers {
		t.Fatalf("two complete files: got %d offers and error %v, want %d and no error", len(p.offers), err, maxOffers)
	}
	if isOffered := slices.Contains(p.offers, oldest); isOffered || !slices.Equal(left, []int{3}) {
		t.Errorf("got swarms %v left and file 3 offered: %t, want [3] and false", left, isOffered)
	}
}
