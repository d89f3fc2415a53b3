package exec

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/drivers/driverpb"
)

// TestDeniedStart: the kernel has one error for a directory and for a program, but the message names the right one.
func TestDeniedStart(t *testing.T) {
	closed := t.TempDir() + "/closed"
	if err := os.Mkdir(closed, 0); err != nil {
		t.Fatal(err)
	}
	for _, test := range [][3]string{{closed, "/bin/sh", "cannot enter the working directory"}, {"/", "/etc/passwd", "not an executable"}} {
		attr := &syscall.ProcAttr{Dir: test[0], Sys: &syscall.SysProcAttr{}}
		if os.Geteuid() == 0 {
			attr.Sys.Credential = &syscall.Credential{Uid: 65534, Gid: 65534}
		}
		c := &child{dir: test[0], inPlace: true}
		err := c.fork(&driverpb.Start{}, &config{Command: test[1]}, nil, nil, attr)
		if err == nil || !strings.Contains(err.Error(), test[2]) {
			t.Errorf("%s in %s: got %v, want %q", test[1], test[0], err, test[2])
		}
	}
}
