package membership

import "testing"

// TestRestartDuringStart: an agent removed a request that had come after it had read its files.
func TestRestartDuringStart(t *testing.T) {
	d := Dir(t.TempDir())
	var end func() error
	if err := d.requestRestart(func() error { end = d.BeginStart(); return nil }); err != nil {
		t.Fatal(err)
	}
	if err := end(); err != nil || !d.Has(RestartFile) {
		t.Fatalf("got %v and no request, want the one that came during the start", err)
	}
	if err := d.BeginStart()(); err != nil || d.Has(RestartFile) {
		t.Errorf("got %v and a request after the next start, want none", err)
	}
}
