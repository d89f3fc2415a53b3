package fsm_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"github.com/sheaf-run/agent/internal/level"
	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/server/fsm"
	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// initialScript is a short history of a cluster. It uses every kind of command of 0.1.0.
var initialScript = []string{
	"bootstrap c1 here", "node n1 boot=a", "node n2 boot=a", "eligible n2 false", "eligible n2 true",
	"job r count=6 attempts=2 tolerate=1 outputs", "job s split", "job slow count=1 timeout=1s", "job gone count=1",
	"image r sha256:1", "place r n1 0-3", "place r n2 4-5", "place r n2 0 backup", "split s n1", "place slow n1 0", "cancel gone",
	"delete gone", "job gone2 count=1", "cancel gone2", "delete gone2", "reap gone",
	"chunk s n1 1 0 0 2", "chunk s n1 1 1 2 1", "seal s n1 1 2 3", "place s n1 0-2", "result s n1 0@1=ok 1@1=exit:3", "prepare-failed s n1",
	"result r n1 0@1=ok 1@1=exit:5 2@1=lost", "free n1 r 3@1", "place r n2 1-3", "result r n2 1@2=ok 2@2=ok 3@2=exit:4 4@1=ok",
	"lost n2", "node n2 boot=b", "time +2s", "place r n1 3,5", "result r n1 3@3=exit:4 5@2=ok", "invalidate r 0@1", "place r n1 0",
	"result r n1 0@3=ok",
	"merge r n1", "sealed r n1 1 x", "retry r 3", "place r n1 3 ",
}

// laterScript continues with the kinds that were added since. Add lines only at its end.
var laterScript = []string{
	"job c count=9", "change c held=true priority=70 parallelism=2",
	"secret put team db sealed-1 train-* eval", "secret grant team db eval", "job user namespace=team name=eval secret=db count=1",
	"autopilot 3",
	"drain n1 60s", "move r n1 n2 0@3 5@2",
	"namespace put team the team's", "acl policy reader namespace:*:read", "acl bootstrap first", "acl token second reader +1h",
	"acl token third reader +1ms",
	"node n3 boot=a", "job a reuse split rerun", "split a n3", "chunk a n3 1 0 0 2", "seal a n3 1 1 2", "place a n3 0-1",
	"result a n3 0@1=ok 1@1=ok",
	"job b reuse split", "split b n3", "chunk b n3 1 0 0 2", "seal b n3 1 1 2", "adopt b 1 a:0-1=0",
	"job k count=3 outputs", "place k n3 0-2", "result k n3 0@1=ok 1@1=ok", "conflict k out same.txt 0 1",
	"level 1",
	"share c2 policy:reader=rules namespace:team=shared token:g1=management -token:g0 -policy:old -namespace:old",
	"follow c2", "share c2 policy:reader=rules namespace:team=shared token:g1=management -token:g0 -policy:old -namespace:old",
	"region eu c-eu", "job m count=4 regions=eu:2,us:2 home=us unreachable=move", "place m region.eu 0-1", "silent m eu",
	"accept ap cluster-ap 0", "job x share=ap:7 count=3 attempts=1", "assign x 7 0@1 1@1", "drop x 7 0@1", "end x 7 succeeded",
	"remove-region eu",
	"level 2", "standing put nightly 5000000", "start nightly nightly-1 due=5000000 next=9000000",
	"level 3", "secret put default hook sealed-2", "job n1 count=1 notify=failed,recovered", "place n1 n3 0", "result n1 n3 0@1=exit:7",
	"confirm 2 1=refused",
	"standing watch thumbs", "start thumbs thumbs-1 changed=photos:1",
	"level 7", "join-token t1 spot default,team 24h",
	"upload begin pack-1 a",
	"pool spot default",
	"level 12",
	"member first",
	"level 17", "out-of-memory n3", "reject-task c no-image",
	"level 18", "slice update thumbs 1", "slice block thumbs 2", "slice skip thumbs 2", "slice forget thumbs 1",
	"level 22", "stuck c no-node",
	"level 23", "copies c add=n3 drop=n1 missing waive=full result=1 0@1",
}

// runGolden runs a script and returns its log.
func runGolden(t *testing.T, lines ...string) (*script, [][]byte) {
	s := newScript(t)
	var log [][]byte
	s.entry = func(b []byte) { log = append(log, b) }
	for _, line := range lines {
		s.ms += 10
		s.line(line)
	}
	return s, log
}

func golden(t *testing.T, name string, got []byte) []byte {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		if err := os.WriteFile(path, got, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return want
}

// TestCommandBytes: an entry of an old log never changes its meaning. testdata holds the bytes of every kind of
// command. Add to them, but never change them.
func TestCommandBytes(t *testing.T) {
	_, log := runGolden(t, append(slices.Clone(initialScript), laterScript...)...)
	first := map[string]string{}
	var order []string
	for _, b := range log {
		k := fsm.KindName(b)
		if _, ok := first[k]; !ok {
			order = append(order, k)
			first[k] = hex.EncodeToString(b)
		}
	}
	var buf strings.Builder
	for _, k := range order {
		fmt.Fprintf(&buf, "%s %s\n", k, first[k])
	}
	if want := golden(t, "commands.txt", []byte(buf.String())); buf.String() != string(want) {
		t.Errorf("got a different encoding, want that of commands.txt:\n%s", buf.String())
	}
	for _, k := range fsm.KindNames() {
		if first[k] == "" {
			t.Errorf("the golden script has no %s", k)
		}
	}
}

// TestGoldenLogReplays applies the log of 0.1.0 and compares the state with its digest. A snapshot of that release must lead to the same
// state.
func TestGoldenLogReplays(t *testing.T) {
	s, log := runGolden(t, initialScript...)
	var file bytes.Buffer
	for _, b := range log {
		fmt.Fprintln(&file, hex.EncodeToString(b))
	}
	var image bytes.Buffer
	if _, err := s.m.Image().WriteTo(&image); err != nil {
		t.Fatal(err)
	}
	oldLog := golden(t, "log.txt", file.Bytes())
	oldImage := golden(t, "snapshot.bin", image.Bytes())
	digest := strings.TrimSpace(string(golden(t, "digest.txt", []byte(s.snap().Digest()+"\n"))))

	m := fsm.New(state.New(&state.MemoryChunks{}))
	for i, line := range strings.Fields(string(oldLog)) {
		b, err := hex.DecodeString(line)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := m.Apply(uint64(i+1), b); err != nil {
			t.Fatal(err)
		}
	}
	if got := m.Store().Snapshot().Digest(); got != digest {
		t.Errorf("replayed log: got digest %s, want %s", got, digest)
	}
	restored := fsm.New(state.New(&state.MemoryChunks{}))
	if err := restored.Restore(bytes.NewReader(oldImage)); err != nil {
		t.Fatal(err)
	}
	if got := restored.Store().Snapshot().Digest(); got != digest {
		t.Errorf("restored snapshot: got digest %s, want %s", got, digest)
	}
	var second bytes.Buffer
	if _, err := restored.Image().WriteTo(&second); err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(second.Bytes(), image.Bytes()) {
		t.Error("got different bytes after a restore, want the same snapshot")
	}
	run := restored.Store().Snapshot().Run("s")
	if b, err := restored.Store().Chunk(run, 1); err != nil || string(b) != "chunk 1" {
		t.Errorf("got chunk %q (%v), want chunk 1", b, err)
	}
}

// TestUnknownCommandsHalt: the machine never skips a command or field of a newer version, and applies nothing after
// it.
func TestUnknownCommandsHalt(t *testing.T) {
	known, err := fsm.Encode(&fsm.Command{TimeMs: 1, Body: &fsm.Command_Bootstrap{Bootstrap: &fsm.Bootstrap{ClusterId: "c"}}})
	if err != nil {
		t.Fatal(err)
	}
	field := func(b []byte, number protowire.Number, value []byte) []byte {
		return protowire.AppendBytes(protowire.AppendTag(bytes.Clone(b), number, protowire.BytesType), value)
	}
	results := field(nil, 1, field(nil, 99, []byte("x")))
	for name, b := range map[string][]byte{
		"another kind":                 field([]byte{8, 1}, 29, nil),
		"a further field":              field(known, 999, []byte("x")),
		"a further field of the body":  field([]byte{8, 1}, 2, field(nil, 9, []byte("x"))),
		"a further field further down": field([]byte{8, 1}, 10, results),
		"no kind":                      {8, 1},
		"bytes that are no command":    {0xff, 0xff},
		"nothing":                      nil,
	} {
		m := fsm.New(state.New(&state.MemoryChunks{}))
		_, err := m.Apply(1, b)
		if err == nil {
			t.Errorf("%s: got no error, want a halt", name)
			continue
		}
		if name != "bytes that are no command" && !errors.Is(err, fsm.ErrUnknownCommand) {
			t.Errorf("%s: got %v, want ErrUnknownCommand", name, err)
		}
		if _, second := m.Apply(2, known); second == nil {
			t.Errorf("%s: got the next entry applied, want the machine halted", name)
		}
		if m.Store().Snapshot().Index() != 0 || m.Store().Snapshot().Cluster().ID != "" {
			t.Errorf("%s: got a changed state, want it unchanged", name)
		}
	}
}

// TestLevels: a level is only raised, and a machine that does not support it halts. The snapshot of a higher level has a higher version, so
// that programs of earlier levels reject it as a whole.
func TestLevels(t *testing.T) {
	s := newScript(t)
	version := func() byte {
		var b bytes.Buffer
		if _, err := s.m.Image().WriteTo(&b); err != nil {
			t.Fatal(err)
		}
		m := fsm.New(state.New(&state.MemoryChunks{}))
		if err := m.Restore(bytes.NewReader(b.Bytes())); err != nil {
			t.Fatal(err)
		}
		if got, want := m.Store().Snapshot().Level(), s.snap().Level(); got != want {
			t.Errorf("got restored level %d, want %d", got, want)
		}
		return b.Bytes()[len("SHEAFSTA")]
	}
	s.line("bootstrap c1 here")
	if v := version(); v != 1 {
		t.Errorf("level 0: got version %d, want 1", v)
	}
	s.line("level 1")
	s.line("level 0")
	if v := version(); s.snap().Level() != 1 || v != 2 {
		t.Errorf("got level %d and version %d, want 1 and 2", s.snap().Level(), v)
	}
	b, err := fsm.Encode(&fsm.Command{Body: &fsm.Command_RaiseLevel{RaiseLevel: &fsm.RaiseLevel{Level: level.Newest + 1}}})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.m.Apply(s.index+1, b); !errors.Is(err, fsm.ErrUnknownCommand) || !strings.Contains(err.Error(), "start a newer one") {
		t.Errorf("unsupported level: got %v, want ErrUnknownCommand with a remedy", err)
	}
	if _, err := s.m.Apply(s.index+2, b); err == nil {
		t.Error("got the next entry applied, want the machine halted")
	}
}

func TestCommandsAreBounded(t *testing.T) {
	big := fsm.Command{Body: &fsm.Command_CommitPartitions{
		CommitPartitions: &fsm.CommitPartitions{Results: []*wire.Results{{Run: "r", Digest: make([]byte, fsm.MaxCommand)}}},
	}}
	if _, err := fsm.Encode(&big); sheaf.ClassOf(err) != sheaf.TooLarge {
		t.Errorf("command over 64 KiB: got %v, want TooLarge", err)
	}
	job := func(n int) error {
		c := fsm.Command{Body: &fsm.Command_RegisterJob{RegisterJob: &fsm.RegisterJob{Run: "r", JobJson: make([]byte, n)}}}
		_, err := fsm.Encode(&c)
		return err
	}
	if err := job(fsm.MaxRegisterJob - 100); err != nil {
		t.Error(err)
	}
	if err := job(fsm.MaxRegisterJob); sheaf.ClassOf(err) != sheaf.TooLarge {
		t.Errorf("job over 1 MiB: got %v, want TooLarge", err)
	}
}
