package command

import (
	"fmt"
	"io"
	"net/url"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/sheaf-run/agent/command/job/localagent"
	"github.com/sheaf-run/agent/internal/testkit/needs"
	"github.com/sheaf-run/agent/sheaf"
)

// TestLocalIsPrivate: other users of the machine get nothing from the agent of -local, which would run their programs.
func TestLocalIsPrivate(t *testing.T) {
	needs.Root(t)
	const otherUser = 65534
	err := localagent.Run(t.Context(), &sheaf.Job{}, localagent.Options{Log: io.Discard}, func(a *localagent.Agent) error {
		address, err := url.Parse(a.Client.Address())
		if err != nil {
			return err
		}
		request := fmt.Sprintf(`exec 3<>/dev/tcp/%s/%s
printf 'GET /v1/jobs HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n' >&3
cat <&3`, address.Hostname(), address.Port())
		for uid, want := range map[uint32]string{0: "200 OK", otherUser: "403 Forbidden"} {
			cmd := exec.CommandContext(t.Context(), "bash", "-c", request)
			cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: uid, Gid: uid}}
			if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), want) {
				t.Errorf("user %d: got %v, %s; want %s", uid, err, out, want)
			}
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}
