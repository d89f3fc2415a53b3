package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/ipfs/go-cid"
	"github.com/ipld/go-car/v2/storage"

	"github.com/sheaf-run/agent/data/source/car"
)

// slowIPFS serves the files from a gateway to IPFS, which takes a while for each block.
func (b *bench) slowIPFS(latency time.Duration) (*slowInput, func(), error) {
	dir, err := os.MkdirTemp(b.root, "blocks-")
	if err != nil {
		return nil, nil, fmt.Errorf("create a directory: %w", err)
	}
	packed, root, err := pack(dir)
	if err != nil {
		return nil, nil, errors.Join(err, os.RemoveAll(dir))
	}
	done := func() {
		_ = packed.Close() // only read
		_ = os.RemoveAll(dir)
	}
	blocks, err := storage.OpenReadable(packed)
	if err != nil {
		done()
		return nil, nil, fmt.Errorf("read the packed files: %w", err)
	}
	gateway := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !delayResponse(r, latency) {
			return
		}
		c, err := cid.Decode(strings.TrimPrefix(r.URL.Path, "/ipfs/"))
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadRequest)
			return
		}
		block, err := blocks.Get(r.Context(), c.KeyString())
		if err != nil {
			http.NotFound(w, r)
			return
		}
		_, _ = w.Write(block) // the client notices a block that is cut
	}))
	return &slowInput{
		protocol: "IPFS", source: "ipfs://" + root.String(),
		clientSettings: fmt.Sprintf("  ipfs {\n    gateways = [%q]\n  }\n", gateway.URL),
	}, func() { gateway.Close(); done() }, nil
}

// pack writes the files of the remote part to a CAR file in dir.
func pack(dir string) (*os.File, cid.Cid, error) {
	files := filepath.Join(dir, "in")
	if err := os.Mkdir(files, 0o755); err != nil {
		return nil, cid.Undef, fmt.Errorf("create files: %w", err)
	}
	for i := range remoteFiles {
		name := fmt.Sprintf("%02d.bin", i)
		if err := os.WriteFile(filepath.Join(files, name), []byte(name), 0o600); err != nil {
			return nil, cid.Undef, fmt.Errorf("create files: %w", err)
		}
	}
	packed, err := os.Create(filepath.Join(dir, "blocks.car"))
	if err != nil {
		return nil, cid.Undef, fmt.Errorf("pack files: %w", err)
	}
	root, err := car.Write(context.Background(), files, packed)
	if err != nil {
		return nil, cid.Undef, errors.Join(err, packed.Close())
	}
	return packed, root, nil
}
