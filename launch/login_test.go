package launch

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// firstLogin returns the settings that ssh derives from a user's configuration and from the arguments of the first login to a host.
// Nothing connects: the stand-in only lets the real ssh print them.
func firstLogin(t *testing.T, host, config string, mayPrompt, hasOneHost bool) []string {
	t.Helper()
	ssh, err := exec.LookPath("ssh")
	needs.Require(t, err)
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "config"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	fakeProgram(t, "ssh", fmt.Sprintf(`cd %s; [ "$1" = -G ] && exec %[2]s -F config "$@"
		%[2]s -F config -G "$@" > settings; exit 1`, dir, ssh))
	t.Setenv("SSH_ASKPASS", "false") // prompts need this or a terminal
	node := Node{Token: func(context.Context) (string, error) { return "token", nil }}
	_, loginErr := (&Connector{HasOneHost: hasOneHost}).Connect(t.Context(), host, "launch", node, mayPrompt)
	settings, err := os.ReadFile(filepath.Join(dir, "settings"))
	if err != nil || len(settings) == 0 {
		t.Fatalf("got %v and no settings, want an attempt to log in", loginErr)
	}
	return strings.Split(string(settings), "\n")
}

// TestLoginSettings: a login overrode the user's timeout, timed out while a jump host prompted, became a control master that ended the
// user's other connections, and took an IPv6 address with a port for a name.
func TestLoginSettings(t *testing.T) {
	for name, tc := range map[string]struct {
		host, config string
		mayPrompt    bool
		want         []string
	}{
		"defaults":             {"box", "", true, []string{"batchmode yes", "connecttimeout 10", "serveraliveinterval 15"}},
		"timeout of the user":  {"box", "ConnectTimeout 60", true, []string{"batchmode yes", "connecttimeout 60"}},
		"interval of the user": {"box", "ServerAliveInterval 120", true, []string{"serveraliveinterval 120"}},
		"control master": {"box", "ControlMaster auto\nControlPath /run/c", true,
			[]string{"controlmaster auto", "controlpath /run/c", "controlpersist 60"}},
		"persistent master": {"box", "ControlMaster yes\nControlPath /run/c\nControlPersist 1h", true,
			[]string{"controlmaster auto", "controlpersist 3600"}},
		"only the master of others": {"box", "ControlPath /run/c", true, []string{"controlmaster false", "controlpath /run/c"}},
		"jump host":                 {"box", "ProxyJump gate", true, []string{"batchmode no", "connecttimeout none"}},
		"unattended jump host":      {"box", "ProxyJump gate", false, []string{"batchmode yes", "connecttimeout 10"}},
		"IPv6":                      {"::1", "", true, []string{"hostname ::1", "port 22"}},
		"IPv6 with a port":          {"ann@[::1]:2222", "", true, []string{"user ann", "hostname ::1", "port 2222"}},
	} {
		t.Run(name, func(t *testing.T) {
			wantSettings(t, firstLogin(t, tc.host, tc.config, tc.mayPrompt, false), tc.want...)
		})
	}
}

// TestOneHostGetsNoAttemptWithoutPrompts: OpenSSH 9.8 counted that attempt as a failed login, and after a few locked the user out.
func TestOneHostGetsNoAttemptWithoutPrompts(t *testing.T) {
	t.Run("attended", func(t *testing.T) {
		wantSettings(t, firstLogin(t, "box", "", true, true), "batchmode no", "connecttimeout 10")
	})
	t.Run("unattended", func(t *testing.T) { wantSettings(t, firstLogin(t, "box", "", false, true), "batchmode yes") })
}

func wantSettings(t *testing.T, settings []string, want ...string) {
	t.Helper()
	for _, setting := range want {
		key, _, _ := strings.Cut(setting, " ")
		got := slices.DeleteFunc(slices.Clone(settings), func(line string) bool { return !strings.HasPrefix(line, key+" ") })
		if !slices.Equal(got, []string{setting}) {
			t.Errorf("got %q, want %q", got, setting)
		}
	}
}
