package upgrade

import (
	"bytes"
	"encoding/binary"
	"os/exec"
	"slices"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/simtest"
)

// TestLogsApplyIdentically: a release and this version derive the same state from each entry of a log at the release's level, and
// write the same snapshot. The logs come from simulations that use all parts of the protocol, with crashes and lost messages.
func TestLogsApplyIdentically(t *testing.T) {
	earlyLogs := simulate(t, level.Starts, harness.Scale[uint64](30, 500)) // the simulation uses no feature of levels 1 to 3
	eachRelease(t, func(t *testing.T, r *release) {
		logs := earlyLogs
		if r.level > level.Starts {
			logs = simulate(t, r.level, harness.Scale[uint64](10, 500))
		}
		raise, err := fsm.Encode(&fsm.Command{Body: &fsm.Command_RaiseLevel{RaiseLevel: &fsm.RaiseLevel{Level: uint32(r.level)}}})
		if err != nil {
			t.Fatal(err)
		}
		var input bytes.Buffer
		entries := 0
		for _, log := range logs {
			if r.level > level.First {
				log = slices.Insert(slices.Clone(log), 1, raise)
			}
			writeUint32(&input, len(log))
			for _, entry := range log {
				writeUint32(&input, len(entry))
				input.Write(entry)
			}
			entries += len(log)
		}
		old, now := replay(t, r.replay, input.Bytes()), replay(t, currentReplay, input.Bytes())
		if len(old) != len(now) || len(old) < entries {
			t.Fatalf("%d entries: got %d and %d lines, want the same number", entries, len(old), len(now))
		}
		for i := range old {
			if !bytes.Equal(old[i], now[i]) {
				t.Fatalf("got %q, want %q as in the release", now[i], old[i])
			}
		}
		t.Logf("%d entries of %d logs apply identically", entries, len(logs))
	})
}

// simulate returns the logs of simulations that use no features above a level.
func simulate(t *testing.T, maxLevel int, seeds uint64) (logs [][][]byte) {
	t.Helper()
	for seed := range seeds {
		out, err := simtest.RunAtLevel(seed, uint32(maxLevel))
		if err != nil {
			t.Fatal(err)
		}
		logs = append(logs, out.Log)
	}
	return logs
}

func replay(t *testing.T, binary string, logs []byte) [][]byte {
	t.Helper()
	var stderr bytes.Buffer
	cmd := exec.Command(binary)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(logs), &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", binary, err, stderr.Bytes())
	}
	return bytes.Split(out, []byte("\n"))
}

func writeUint32(to *bytes.Buffer, n int) {
	to.Write(binary.BigEndian.AppendUint32(nil, uint32(n)))
}
