package server_test

import (
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/sheaf-run/agent/internal/network/wire"
	"github.com/sheaf-run/agent/sheaf"
)

// TestCopiedNode: a copy of a client's data directory does not replace the client at another address, neither
// while the client runs nor while it is away, unless an operator adopts it. At the client's own address it counts as a
// disk restored from a backup.
func TestCopiedNode(t *testing.T) {
	h := startHost(t, "", "")
	f := newFakeClient(t, h, "a", succeed).connect(nil)
	h.submit(t, "r", job(count(3)))
	h.awaitStatus(t, "r", sheaf.RunSucceeded)
	conn, err := wire.Dialer{}.Server(h.address)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	servers := wire.NewServersClient(conn)
	copied := func(name string, last uint64, adopted bool) (hint string, err error) {
		var trailer metadata.MD
		_, err = servers.Register(t.Context(), &wire.RegisterRequest{NodeJson: f.describe(name, "127.0.0.1:2"), BootId: "copy",
			LastSession: last, Adopted: adopted}, grpc.Trailer(&trailer))
		return strings.Join(trailer.Get("sheaf-hint-bin"), ""), err
	}
	session := func() uint64 { return h.Snapshot().Node("a").Session }

	// The directory was copied while the agent ran, so it has the same session.
	if hint, err := copied("clone", session(), false); status.Code(err) != codes.AlreadyExists || hint == "" {
		t.Errorf("alongside the original: got %v with hint %q, want AlreadyExists with a hint", err, hint)
	}
	<-f.closed // the node registers again, so the copy is now older
	if got := session(); got != 2 {
		t.Errorf("got session %d, want 2", got)
	}
	if hint, err := copied("clone", 1, false); status.Code(err) != codes.PermissionDenied || !strings.Contains(hint, "agent node adopt") {
		t.Errorf("without the original: got %v with hint %q, want PermissionDenied with a hint to adopt", err, hint)
	}
	f.connect(nil)
	if len(f.expected) != 0 {
		t.Errorf("original: got output checks %v, want none", f.expected)
	}
	f.disconnect()

	f.boot, f.lastSession = "restored", 1
	f.connect(nil)
	f.await("a check of its outputs", func() bool { return len(f.expected) == 1 })
	if o := f.expected[0]; o.Outputs.Run != "r" || len(o.Outputs.First) != 1 || o.Outputs.Count[0] != 3 || len(o.Digests) != 3*32 ||
		o.MergeAttempt != 0 {
		t.Errorf("got output check %v, want the three outputs of r", o)
	}
	f.disconnect()

	await(t, "the copy is adopted", func() bool { _, err := copied("clone", 1, true); return err == nil })
	if n := h.Snapshot().Node("a"); n.Name != "clone" {
		t.Errorf("got node %+v, want it named clone", n)
	}
}
