package serve

import (
	"context"
	"errors"
	"io"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/data/publish"
	"github.com/sheaf-run/agent/internal/network/datatoken"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/schemes"
)

// Publish implements the service. Destination, namespace and attempt come from the leader's grant, never from the caller.
func (n *Nodes) Publish(stream wire.Nodes_PublishServer) error {
	ctx, s, done, err := n.gate.enter(stream.Context())
	if err != nil {
		return err
	}
	defer done()
	return toStatus(s.publish(ctx, stream))
}

func (s *Source) publish(ctx context.Context, stream wire.Nodes_PublishServer) error {
	grant, err := s.claims(ctx, datatoken.FromContext(ctx))
	if err != nil {
		return err
	}
	if id, authenticated := wire.PeerIdentity(ctx); authenticated && id.Name != grant.HolderName {
		return sheaf.Denied.Errorf("the merge runs on node %s, not on %s", grant.HolderName, id)
	}
	if !schemes.IsBucket(grant.PublishTo) {
		return sheaf.Denied.New("the data token does not allow publishing to a bucket")
	}
	dest, err := s.Destinations.For(grant.Namespace).Open(grant.PublishTo)
	if err != nil {
		return err
	}
	defer func() { _ = dest.Close() }() // nothing is buffered
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	holder, err := publish.NewHolder(ctx, dest, sheaf.RunID(grant.Run), grant.MergeAttempt, first.GetProbe())
	if err != nil {
		return err
	}
	if err := stream.Send(&wire.PublishReply{}); err != nil {
		return err
	}
	p := &publication{source: s, stream: stream, holder: holder, namespace: grant.Namespace, stores: map[string]*store.Run{}}
	return p.run(ctx)
}

// publication is one call of Publish.
type publication struct {
	source    *Source
	stream    wire.Nodes_PublishServer
	sendMu    sync.Mutex
	holder    *publish.Holder
	namespace string
	stores    map[string]*store.Run // of the runs for which the caller has shown a token
}

// run writes the requested files, until the last one or the first error.
func (p *publication) run(ctx context.Context) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	requests := make(chan *wire.PublishRequest)
	go func() { // only the end of the call interrupts Recv
		defer close(requests)
		if err := p.receive(ctx, requests); err != nil {
			cancel(err)
		}
	}()
	var writers errgroup.Group
	writers.SetLimit(publish.HolderConcurrency)
	for ctx.Err() == nil {
		var req *wire.PublishRequest
		select {
		case req = <-requests:
		case <-ctx.Done():
		}
		if req == nil {
			break
		}
		st, err := p.openStore(ctx, req)
		if err != nil {
			cancel(err)
			break
		}
		writers.Go(func() error {
			if err := p.write(ctx, st, req); err != nil {
				cancel(err)
			}
			return nil
		})
	}
	_ = writers.Wait() // ctx has the first error
	return context.Cause(ctx)
}

func (p *publication) receive(ctx context.Context, requests chan<- *wire.PublishRequest) error {
	for {
		req, err := p.stream.Recv()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		select {
		case requests <- req:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// openStore returns the store of a file's run, if the caller may publish its outputs. With reuse, that is not the run of the merge.
func (p *publication) openStore(ctx context.Context, req *wire.PublishRequest) (*store.Run, error) {
	run := req.GetFile().GetRun()
	if st := p.stores[run]; st != nil {
		return st, nil
	}
	claims, err := p.source.claims(ctx, req.GetToken())
	if err == nil {
		err = datatoken.Allows(claims, sheaf.RunID(run), nil)
	}
	if err != nil {
		return nil, err
	}
	if claims.Namespace != p.namespace {
		return nil, sheaf.Denied.Errorf("run %s is not in namespace %q", run, p.namespace)
	}
	p.stores[run], err = p.source.run(sheaf.RunID(run))
	return p.stores[run], err
}

func (p *publication) write(ctx context.Context, st *store.Run, req *wire.PublishRequest) error {
	f := req.GetFile()
	key := store.Key{Partition: int(f.GetPartition()), Attempt: f.GetAttempt()}
	if o, ok := st.Object(key, f.GetOutput(), string(f.GetPath())); ok && p.holder.Copy(ctx, p.source.Destinations, o, req.GetObject()) {
		return p.confirm(req)
	}
	content, size, err := st.Open(key, f.GetOutput(), string(f.GetPath()))
	if err != nil {
		return err
	}
	defer content.Close()
	if size != req.GetSize() {
		return sheaf.Conflict.Errorf("file %q has %d bytes, not %d", f.GetPath(), size, req.GetSize())
	}
	part := sheaf.Part{Partition: key.Partition, Attempt: key.Attempt, Node: p.source.Node, Size: size, SHA256: req.GetSha256()}
	err = p.holder.Write(ctx, req.GetObject(), part, func() (io.ReadCloser, error) {
		_, err := content.Seek(0, io.SeekStart)
		return io.NopCloser(content), err
	})
	if err != nil {
		return err
	}
	return p.confirm(req)
}

func (p *publication) confirm(req *wire.PublishRequest) error {
	p.sendMu.Lock()
	defer p.sendMu.Unlock()
	return p.stream.Send(&wire.PublishReply{Id: req.GetId()})
}
