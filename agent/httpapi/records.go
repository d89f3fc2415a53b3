package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/outputs"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// records streams the records that nodes keep of partitions' latest executions, in partition order.
func (a *API) records(w http.ResponseWriter, r *http.Request, in *struct {
	RunRead
	Partitions string `query:"partitions" maxLength:"65536" doc:"only these partitions, for example 3,7-9"`
	Logs       bool   `query:"logs" doc:"include stdout and stderr"`
}) error {
	snap, run, headers, err := a.lookup(r.Context(), in.ReadParams, in.RunParams)
	if err != nil {
		return err
	}
	partitions, err := parsePartitions(run, in.Partitions)
	if err != nil {
		return err
	}
	headers.write(w)
	out := newNDJSONWriter(w)
	return out.finish(a.eachRecord(r.Context(), snap, run, partitions, in.Logs, func(rec api.Record) error { return out.write(rec) }))
}

// eachRecord calls handle with the record of each partition that has succeeded or failed, or with each piece of a long one.
func (a *API) eachRecord(ctx context.Context, snap *state.Snapshot, run *state.Run, partitions sheaf.Ranges, logs bool,
	handle func(api.Record) error) error {
	reader := outputs.RecordReader{Node: a.Server.Node, Logs: logs, Failed: recordError,
		Each: func(i outputs.RecordRef, reply *wire.ReadRecordsReply) error {
			rec := api.Record{Partition: i.Tag, Attempt: reply.Attempt, ExitCode: int(reply.ExitCode), Stdout: reply.Stdout,
				Stderr: reply.Stderr, More: reply.More || reply.ManifestMore,
				StdoutMissing: reply.StdoutMissing, StderrMissing: reply.StderrMissing}
			var err error
			if rec.Files, err = parseManifest(reply.ManifestJson); err != nil {
				return fmt.Errorf("read manifest of partition %d: %w", i.Tag, err)
			}
			return handle(rec)
		}}
	reader.Lost = func(i outputs.RecordRef) error { // a failed partition is not run again when its node is lost
		rec := api.Record{Partition: i.Tag, Attempt: i.Attempt, ExitCode: -1, LogsLost: true}
		if code := snap.Partition(run, i.Tag).ExitCode; code != nil {
			rec.ExitCode = *code
		}
		if logs {
			rec.Stderr = lostLogs(i.Tag, i.Node)
		}
		return handle(rec)
	}
	for _, x := range partitions {
		for i := x.First; i <= x.Last; i++ {
			p := snap.Partition(run, i)
			if p.Node == "" || !p.State.Terminal() || p.State == sheaf.PartitionCancelled {
				continue
			}
			producerRun, producerIndex := producer(run, p)
			item := outputs.RecordRef{Node: p.Node, Copy: p.Copy, Run: producerRun, Partition: producerIndex, Attempt: p.Attempt, Tag: i,
				Optional: p.State == sheaf.PartitionFailed}
			if err := reader.Add(ctx, item); err != nil {
				return err
			}
		}
	}
	return reader.Flush(ctx)
}

// recordError converts the error of a node that was queried for records.
func recordError(node sheaf.NodeID, err error) error {
	if errors.Is(err, outputs.ErrRecordMissing) {
		return sheaf.Unavailable.Errorf("node %s keeps fewer records than it committed", node)
	}
	return nodeError(node, err)
}

// parseManifest parses an output manifest, JSON lines of sheaf.File.
func parseManifest(manifest []byte) ([]sheaf.File, error) {
	var files []sheaf.File
	for dec := json.NewDecoder(bytes.NewReader(manifest)); ; {
		var f sheaf.File
		if err := dec.Decode(&f); errors.Is(err, io.EOF) {
			return files, nil
		} else if err != nil {
			return nil, err
		}
		files = append(files, f)
	}
}
