package serve

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"google.golang.org/grpc"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/data/pack"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

type packStream = grpc.ClientStreamingServer[wire.PackPiece, wire.PutPackReply]

// Space implements the service.
func (n *Nodes) Space(ctx context.Context, _ *wire.SpaceRequest) (*wire.SpaceReply, error) {
	_, s, done, err := n.gate.enter(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	n.reached.Store(true)
	free, err := s.FreeSpace()
	if err != nil {
		return nil, toStatus(err)
	}
	return &wire.SpaceReply{Bytes: uint64(free)}, nil
}

// WasReached reports whether a server has called Space, with which leaders probe a node.
func (n *Nodes) WasReached() bool { return n.reached.Load() }

// PutPack implements the service. It stores a pack as the output of the first attempt of a run's only partition.
func (n *Nodes) PutPack(stream packStream) error {
	_, s, done, err := n.gate.enter(stream.Context())
	if err != nil {
		return err
	}
	defer done()
	first, err := stream.Recv()
	if err != nil {
		return err
	}
	digest, err := s.putPack(stream, first)
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		err = sheaf.TooLarge.New("its disk is full")
	}
	if err != nil {
		return toStatus(err)
	}
	return stream.SendAndClose(&wire.PutPackReply{OutputDigest: digest})
}

func (s *Source) putPack(stream packStream, first *wire.PackPiece) ([]byte, error) {
	st, err := s.run(sheaf.RunID(first.GetRun()))
	if err != nil {
		return nil, err
	}
	key := store.Key{Attempt: 1}
	if _, err := st.Record(key.Partition, key.Attempt); err == nil {
		return nil, sheaf.Invalid.Errorf("run %s has an output already", first.GetRun())
	}
	dirs, err := st.OutputDirs(key, []string{pack.OutputName})
	if err == nil {
		err = receivePack(stream, first, filepath.Join(dirs[0].Host, pack.FileName))
	}
	if err != nil {
		return nil, errors.Join(err, st.DeleteOutput(key))
	}
	manifest := output.Manifest{Files: []sheaf.File{{Output: pack.OutputName, Path: pack.FileName, Size: int64(first.GetSize()),
		SHA256: hex.EncodeToString(first.GetSha256()), Mode: packMode}}}.Encode()
	digest := output.Digest(manifest)
	err = st.Append(store.Record{Attempt: key.Attempt, Generation: 1, Outcome: sheaf.OutcomeSucceeded, Started: time.Now(),
		Manifest: manifest, Digest: digest}, nil)
	if err == nil {
		err = s.Store.Sync()
	}
	if err != nil {
		return nil, err
	}
	return digest[:], st.Ack([]store.Key{key}) // the caller reports it, not this node's session
}

const packMode = 0o600

// receivePack writes the stream to a file, and verifies its size and digest.
func receivePack(stream packStream, first *wire.PackPiece, name string) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, packMode)
	if err != nil {
		return err
	}
	w := newDirectWriter(f)
	return cmp.Or(copyPack(w, stream, first), w.finish(), f.Close())
}

func copyPack(w io.Writer, stream packStream, first *wire.PackPiece) error {
	sum, size := sha256.New(), uint64(0)
	piece := first
	for {
		size += uint64(len(piece.GetData()))
		if size > min(first.GetSize(), sheaf.MaxPackBytes) {
			break
		}
		sum.Write(piece.GetData())
		_, err := w.Write(piece.GetData())
		if err != nil {
			return err
		}
		piece, err = stream.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return err
		}
	}
	got := sum.Sum(nil)
	if size != first.GetSize() || !bytes.Equal(got, first.GetSha256()) {
		return sheaf.Conflict.Errorf("the pack has %d bytes with the digest %x, not %d with %x",
			size, got, first.GetSize(), first.GetSha256())
	}
	return nil
}
