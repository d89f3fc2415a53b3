package containerd_test

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/sheaf-run/agent/drivers/containerd"
	"github.com/sheaf-run/agent/drivers/driverpb"
)

// TestDevices: a container gets the edits of its devices' specifications, and the next one does not have them.
func TestDevices(t *testing.T) {
	library, marker := filepath.Join(t.TempDir(), "library"), filepath.Join(t.TempDir(), "mark")
	if err := os.WriteFile(library, []byte("from the host\n"), 0o644); err != nil {
		t.Fatal(err)
	}
	n, _ := open(t, containerd.New(), t.TempDir(), busybox(t, ""))
	const script = `test -c /dev/card0 && echo x > /dev/card0 && echo a card; cat /lib/card 2>/dev/null; echo $CARD`
	start := n.sh(script)
	start.Env = []string{"CARD=the job's"}
	start.Devices = &driverpb.Devices{Names: []string{"example.com/card=0"}, EditsJson: []byte(`{
		"env": ["CARD=0"], "deviceNodes": [{"path": "/dev/card0", "hostPath": "/dev/null"}],
		"mounts": [{"hostPath": "` + library + `", "containerPath": "/lib/card", "options": ["ro", "bind"]}],
		"hooks": [{"hookName": "createContainer", "path": "/bin/touch", "args": ["touch", "` + marker + `"]}]}`)}
	r := n.session.Run(start)
	wantExit(t, r, 0)
	if got, want := string(r.Stdout), "a card\nfrom the host\n0\n"; got != want {
		t.Errorf("got\n%s, want\n%s", got, want)
	}
	if _, err := os.Stat(marker); err != nil {
		t.Errorf("the hook did not run: %v", err)
	}
	r = n.session.Run(n.sh(script))
	wantExit(t, r, 0)
	if got := string(r.Stdout); got != "\n" {
		t.Errorf("container without devices: got %q, want an empty line", got)
	}
}
