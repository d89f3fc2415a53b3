package command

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

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// maxDebugDuration bounds how long a bundle is collected; it is also the longest CPU profile.
const maxDebugDuration = time.Minute

func (e *env) operatorDebug() *cobra.Command {
	var out string
	var duration time.Duration
	c := &cobra.Command{
		Use: "debug", Short: "Collect diagnostics in a file", Args: args(0, "no arguments"),
		Long: "Writes a bundle with diagnostics of the connected agent: its configuration, members, servers, raft, metrics, health, its log\n" +
			"during the collection, and profiles of heap, goroutines and CPU.\n" +
			"The bundle contains no secrets, tokens or outputs, but names of jobs and nodes. errors.txt lists missing parts.\n\n" +
			exitHelp,
		RunE: func(c *cobra.Command, _ []string) error {
			if duration < time.Second || duration > maxDebugDuration {
				return usage("-duration %v: must be 1s to %v", duration, maxDebugDuration)
			}
			client, err := e.client()
			if err != nil {
				return err
			}
			if out == "" {
				out = "sheaf-debug-" + time.Now().UTC().Format("20060102T150405Z") + ".tar.gz"
			}
			if err := writeBundle(c.Context(), client, out, duration); err != nil {
				return err
			}
			if ok, err := e.shaped(map[string]string{"file": out}, out); ok {
				return err
			}
			fmt.Fprintln(e.out, "wrote", out)
			return nil
		},
	}
	c.Flags().StringVar(&out, "o", "", "the `FILE` to write; default: sheaf-debug-TIME.tar.gz")
	c.Flags().DurationVar(&duration, "duration", 5*time.Second, "how long to record the log and the CPU profile")
	return c
}

// piece is a file in a bundle.
type piece struct {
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

func profileOf(client *api.Client, name string, seconds int) func(context.Context) ([]byte, error) {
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
			if lines++; err != nil && ctx.Err() == nil {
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

// writeBundle writes every piece that it can get. It fails only if the agent does not answer at all or the file cannot
// be written.
func writeBundle(ctx context.Context, client *api.Client, path string, duration time.Duration) error {
	if _, err := client.Self(ctx); err != nil {
		return err
	}
	return replaceFile(path, 0o600, "debug bundle", isBundle, func(f *os.File) error { return collectBundle(ctx, client, f, duration) })
}

// bundleDir is the directory of all files in a bundle.
const bundleDir = "sheaf-debug/"

// isBundle reports whether a file begins like a bundle.
func isBundle(head []byte) bool {
	zip, err := gzip.NewReader(bytes.NewReader(head))
	if err != nil {
		return false
	}
	first, err := tar.NewReader(zip).Next()
	return err == nil && strings.HasPrefix(first.Name, bundleDir)
}

func collectBundle(ctx context.Context, client *api.Client, f io.Writer, duration time.Duration) (err error) {
	zip := gzip.NewWriter(f)
	bundle := tar.NewWriter(zip)
	var failed bytes.Buffer
	stale := api.Read{Stale: true}
	log := followLog(ctx, client, duration)
	for _, p := range []piece{
		{"self.json", asJSON(client.Self)},
		{"config.json", asJSON(client.Settings)},
		{"members.json", asJSON(client.Members)},
		{"health.json", asJSON(client.Health)},
		{"servers.json", asJSON(func(ctx context.Context) ([]api.Server, error) { return client.RaftPeers(ctx, true) })},
		{"raft.json", asJSON(client.RaftStats)},
		{"state.json", asJSON(client.State)},
		{"autopilot.json", asJSON(client.AutopilotState)},
		{"nodes.json", asJSON(func(ctx context.Context) ([]sheaf.Node, error) {
			nodes, _, err := client.Nodes(ctx, stale)
			return nodes, err
		})},
		{"metrics.txt", func(ctx context.Context) ([]byte, error) {
			r, err := client.Metrics(ctx)
			if err != nil {
				return nil, err
			}
			defer r.Close()
			return io.ReadAll(r)
		}},
		{"goroutine.pprof", profileOf(client, "goroutine", 0)},
		{"heap.pprof", profileOf(client, "heap", 0)},
		{"cpu.pprof", profileOf(client, "cpu", int(duration.Seconds()))},
		{"log.ndjson", log},
	} {
		b, getErr := p.get(ctx)
		if getErr != nil {
			fmt.Fprintf(&failed, "%s: %v\n", p.name, getErr)
			continue
		}
		err = errors.Join(err, addFile(bundle, p.name, b))
	}
	if failed.Len() > 0 {
		err = errors.Join(err, addFile(bundle, "errors.txt", failed.Bytes()))
	}
	return errors.Join(err, bundle.Close(), zip.Close())
}

func addFile(t *tar.Writer, name string, b []byte) error {
	if err := t.WriteHeader(&tar.Header{Name: bundleDir + name, Mode: 0o600, Size: int64(len(b)), ModTime: time.Now()}); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	if _, err := io.Copy(t, bytes.NewReader(b)); err != nil {
		return fmt.Errorf("write %s: %w", name, err)
	}
	return nil
}
