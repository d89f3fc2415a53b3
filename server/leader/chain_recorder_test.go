package leader

import (
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing/synctest"
	"time"
)

var recordHistories = flag.Bool("record-histories", false, "write the histories that begin below the newest level to "+recordingsDir)

// writeLine adds a line to the recording, if there is one.
func (w *chainSim) writeLine(kind string, value any) {
	if w.recording != nil {
		fmt.Fprintf(w.recording, "%s %q\n", kind, value)
	}
}

func (w *chainSim) writeSnapshot() {
	synctest.Wait()
	var image bytes.Buffer
	if _, err := w.machine.Image().WriteTo(&image); err != nil {
		w.t.Fatal(err)
	}
	w.writeLine("snapshot", image.Bytes())
	w.writeLine("days", upgradedDays(w.t, restoreMachine(w.t, image.String())))
}

func (w *chainSim) writeModel() {
	var jobs, runs []map[string]any
	for _, j := range w.jobs {
		jobs = append(jobs, map[string]any{
			"Name": j.name, "Follows": j.follows, "Lookups": j.lookups, "Bucket": j.bucket, "Coarse": j.coarse, "Seconds": j.seconds,
			"Schedule": j.schedule, "Polls": j.polls, "DayFrom": j.dayFrom, "Dated": j.dated, "Weekdays": j.weekdays, "HasShops": j.hasShops,
			"Keep": j.keep, "Attempts": j.attempts, "Broken": j.broken, "BadDay": j.badDay, "Version": j.version, "Code": j.code,
		})
	}
	for _, r := range w.history {
		var reads []int
		for _, read := range r.reads {
			reads = append(reads, read.number)
		}
		runs = append(runs, map[string]any{
			"ID": r.id, "Job": r.job, "Day": r.day, "Shop": r.shop, "Scheduled": r.scheduled, "Reads": reads, "Inputs": r.inputs,
			"Content": r.content, "End": r.end, "Broken": r.broken, "Succeeded": r.succeeded, "Node": r.node, "Lost": w.lost[r.id],
		})
	}
	model, err := json.Marshal(map[string]any{"Now": time.Now(), "Jobs": jobs, "Runs": runs, "Nodes": w.nodes, "Joined": w.joined})
	if err != nil {
		w.t.Fatal(err)
	}
	w.writeLine("model", model)
}

func (w *chainSim) saveRecording() {
	w.writeSnapshot()
	test, name, _ := strings.Cut(strings.TrimSuffix(w.t.Name(), ".txt"), "/")
	prefix := map[string]string{"TestExpiredChainAfterUpgrade": "expired-", "TestChains": "random-"}[test]
	var file bytes.Buffer
	stream, _ := gzip.NewWriterLevel(&file, gzip.BestCompression) // the level is valid
	_, err := w.recording.WriteTo(stream)
	err = errors.Join(err, stream.Close(), os.MkdirAll(recordingsDir, 0o755))
	path := filepath.Join(recordingsDir, prefix+strings.ReplaceAll(name, "_", "-")+".gz")
	if err := errors.Join(err, os.WriteFile(path, file.Bytes(), 0o644)); err != nil {
		w.t.Fatal(err)
	}
}
