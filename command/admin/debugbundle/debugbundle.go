// Package debugbundle collects the diagnostics of an agent in an archive, for `agent operator debug`.
package debugbundle

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// entry is a file in a bundle.
type entry struct {
	name string
	get  func(context.Context) ([]byte, error)
}

func asJSON[T any](get func(context.Context) (T, error)) func(context.Context) ([]byte, error) {
	return func(ctx context.Context) ([]byte, error) {
		v, err := get(ctx)
		if err != nil {
			return nil, err
		}
		return json.MarshalIndent(v, "", "  ")
	}
}

func profile(client *api.Client, name string, seconds int) func(context.Context) ([]byte, error) {
	return func(ctx context.Context) ([]byte, error) {
		var b bytes.Buffer
		err := client.Profile(ctx, name, seconds, &b)
		return b.Bytes(), err
	}
}

// maxLogLines bounds the log in a bundle: a few megabytes.
const maxLogLines = 20_000

// followLog starts following the agent's log at debug level. The returned function waits for the end of duration and
// returns the log.
func followLog(ctx context.Context, client *api.Client, duration time.Duration) func(context.Context) ([]byte, error) {
	var b bytes.Buffer
	done := make(chan error, 1)
	go func() {
		ctx, cancel := context.WithTimeout(ctx, duration)
		defer cancel()
		lines := 0
		out := json.NewEncoder(&b)
		for line, err := range client.Monitor(ctx, api.MonitorOptions{Level: "debug"}) {
			if err == nil && lines < maxLogLines {
				err = out.Encode(line)
			}
			lines++
			if err != nil && ctx.Err() == nil {
				done <- err
				return
			}
			if err != nil || lines > maxLogLines {
				break
			}
		}
		done <- nil
	}()
	return func(context.Context) ([]byte, error) {
		err := <-done
		return b.Bytes(), err
	}
}

// Write writes a bundle with every entry that it can fetch. It fails only if the agent does not respond at all or the file cannot be
// written.
func Write(ctx context.Context, client *api.Client, path string, duration time.Duration) error {
	_, err := client.Self(ctx)
	if err != nil && sheaf.ClassOf(err) == sheaf.Unavailable { // an agent that cannot check tokens still reports its health
		_, err = client.Health(ctx)
	}
	if err != nil {
		return err
	}
	return userfile.Replace(path, 0o600, "debug bundle", isBundle, func(f *os.File) error { return collect(ctx, client, f, duration) })
}

// bundleDir is the directory of all files in a bundle.
const bundleDir = "sheaf-debug/"

// isBundle reports whether a file begins like a bundle.
func isBundle(head []byte) bool {
	gz, err := gzip.NewReader(bytes.NewReader(head))
	if err != nil {
		return false
	}
	first, err := tar.NewReader(gz).Next()
	return err == nil && strings.HasPrefix(first.Name, bundleDir)
}

// entries returns the files of a bundle. The log is recorded from now on, while the others are fetched.
func entries(ctx context.Context, client *api.Client, duration time.Duration) []entry {
	servers := func(ctx context.Context) ([]api.Server, error) { return client.RaftPeers(ctx, true) }
	nodes := func(ctx context.Context) ([]sheaf.Node, error) {
		nodes, _, err := client.Nodes(ctx, api.Read{Stale: true})
		return nodes, err
	}
	metrics := func(ctx context.Context) ([]byte, error) {
		r, err := client.Metrics(ctx)
		if err != nil {
			return nil, err
		}
		defer r.Close()
		return io.ReadAll(r)
	}
	return []entry{
		{"self.json", asJSON(client.Self)},
		{"config.json", asJSON(client.Settings)},
		{"members.json", asJSON(client.Members)},
		{"health.json", asJSON(client.Health)},
		{"servers.json", asJSON(servers)},
		{"raft.json", asJSON(client.RaftStats)},
		{"state.json", asJSON(client.State)},
		{"autopilot.json", asJSON(client.AutopilotState)},
		{"nodes.json", asJSON(nodes)},
		{"metrics.txt", metrics},
		{"goroutine.pprof", profile(client, "goroutine", 0)},
		{"heap.pprof", profile(client, "heap", 0)},
		{"cpu.pprof", profile(client, "cpu", int(duration.Seconds()))},
		{"log.ndjson", followLog(ctx, client, duration)},
	}
}

func collect(ctx context.Context, client *api.Client, f io.Writer, duration time.Duration) (err error) {
	gz := gzip.NewWriter(f)
	bundle := tar.NewWriter(gz)
	var errorLog bytes.Buffer
	for _, e := range entries(ctx, client, duration) {
		b, getErr := e.get(ctx)
		if getErr != nil {
			fmt.Fprintf(&errorLog, "%s: %v\n", e.name, getErr)
			continue
		}
		err = errors.Join(err, addFile(bundle, e.name, b))
	}
	if errorLog.Len() > 0 {
		err = errors.Join(err, addFile(bundle, "errors.txt", errorLog.Bytes()))
	}
	return errors.Join(err, bundle.Close(), gz.Close())
}

func addFile(t *tar.Writer, name string, b []byte) error {
	if err := t.WriteHeader(&tar.Header{Name: bundleDir + name, Mode: 0o600, Size: int64(len(b)), ModTime: time.Now()}); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	if _, err := t.Write(b); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}
