package transfer

import (
	"context"
	"errors"
	"fmt"

	"golang.org/x/sync/errgroup"

	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/data/output/store"
	"github.com/sheaf-run/agent/internal/network/wire"
)

// pullByFile is like pull, with a call for each file. It drains the clients of 0.9.0, and keeps a gap in a log only as text.
func (t *Transfer) pullByFile(ctx context.Context, st *store.Run, peer wire.NodesClient, list []item) (stored []item, err error) {
	req := &wire.ReadRecordsRequest{Run: t.Fetch.Outputs.Run, Logs: true}
	for _, w := range list {
		req.First = append(req.First, uint32(w.key.Partition))
		req.Count = append(req.Count, 1)
		req.Attempt = append(req.Attempt, w.key.Attempt)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	recv, err := wire.Records(ctx, peer, req, wire.MaxManifest)
	if err != nil {
		return nil, fmt.Errorf("read records: %w", err)
	}
	for _, w := range list {
		if err := t.copyRecord(ctx, st, peer, recv, w); err != nil {
			return stored, fmt.Errorf("partition %d, attempt %d: %w", w.key.Partition, w.key.Attempt, err)
		}
		stored = append(stored, w)
	}
	return stored, nil
}

// copyRecord copies one attempt: its record and logs, which recv returns in pieces, and its files.
func (t *Transfer) copyRecord(ctx context.Context, st *store.Run, peer wire.NodesClient, recv func() (*wire.ReadRecordsReply, error),
	w item) (err error) {
	first, err := recv()
	if err != nil {
		return fmt.Errorf("read its record: %w", err)
	}
	if int(first.GetPartition()) != w.key.Partition || first.GetAttempt() != w.key.Attempt {
		return fmt.Errorf("got the record of attempt %d at partition %d instead", first.GetAttempt(), first.GetPartition())
	}
	succeeded := w.digest != [32]byte{}
	if got := output.Digest(first.GetManifestJson()); succeeded && got != w.digest {
		return fmt.Errorf("its manifest has the digest %x, not %x as committed", got, w.digest)
	}
	logs, err := st.NewLogs(w.key)
	if err != nil {
		return err
	}
	appended := false
	defer func() {
		if !appended {
			logs.Discard()
		}
	}()
	for m := first; ; {
		for i, data := range [][]byte{m.GetStdout(), m.GetStderr()} {
			if len(data) > 0 {
				if _, err := logs.Write(i == 1, data); err != nil {
					return err
				}
			}
		}
		if !m.GetMore() {
			break
		}
		if m, err = recv(); err != nil {
			return fmt.Errorf("read its logs: %w", err)
		}
	}
	manifest := first.GetManifestJson()
	if !succeeded {
		manifest = nil // files of a failed attempt are not kept
	}
	if err := t.copyFiles(ctx, st, peer, w.key, manifest, first.GetPlacedAt()); err != nil {
		return errors.Join(err, st.DeleteOutput(w.key))
	}
	appended = true
	rec := describedRecord(first, w)
	rec.Manifest = manifest
	return st.Replace(rec, logs)
}

// copyFiles copies the files of an attempt and creates its links, unless its command has placed them somewhere.
func (t *Transfer) copyFiles(ctx context.Context, st *store.Run, peer wire.NodesClient, k store.Key, manifest []byte,
	placedAt string) error {
	list, err := output.Decode(manifest)
	if err != nil || len(list.Files) == 0 {
		return err
	}
	if err := acceptObjects(st, t.Fetch.GetBucket(), list); err != nil {
		return err
	}
	if placedAt != "" {
		return st.MarkPlaced([]store.Key{k}, placedAt)
	}
	roots, err := createRoots(st, k, list.Files)
	if err != nil {
		return err
	}
	defer roots.close()
	g, ctx := errgroup.WithContext(ctx)
	g.SetLimit(maxConcurrentFiles)
	for _, f := range list.Files {
		g.Go(func() error { return writeFile(roots[f.Output], f, remoteFile(ctx, peer, t.Fetch.Outputs.Run, k, f)) })
	}
	return g.Wait()
}
