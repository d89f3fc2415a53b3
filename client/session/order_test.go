package session

import (
	"testing"

	"github.com/sheaf-run/agent/internal/network/wire"
)

// TestOldStreamIsIgnored: messages on a stream that the client has abandoned are ignored, even if they are
// already on the way.
func TestOldStreamIsIgnored(t *testing.T) {
	sessions := make(chan struct{}, 100)
	s := &server{
		register: registerFrom(0),
		session: func(st wire.Servers_SessionServer) error {
			sessions <- struct{}{}
			if _, err := st.Recv(); err != nil {
				return err
			}
			for _, m := range []*wire.FromServer{
				{Body: &wire.FromServer_Welcome{Welcome: &wire.Welcome{}}},
				{Body: &wire.FromServer_Lease{Lease: &wire.Lease{}}},
				{Body: &wire.FromServer_End{End: &wire.RunEnd{}}}, // the handler ends the stream on it
			} {
				if err := st.Send(m); err != nil {
					return err
				}
			}
			for { // until the client's close reaches this side
				if err := st.Send(&wire.FromServer{Body: &wire.FromServer_Lease{Lease: &wire.Lease{}}}); err != nil {
					return err
				}
			}
		},
	}
	r := newRecorder()
	run(t, r, serve(t, s))
	for range 3 {
		for _, want := range []string{"hello", "welcome", "lease", "end", "closed"} {
			r.await(t, want)
		}
	}
	if len(sessions) < 3 {
		t.Errorf("got %d streams, want at least 3", len(sessions))
	}
}
