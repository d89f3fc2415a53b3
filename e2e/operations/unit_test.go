package operations

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

// TestUnit: systemd accepts every line of the unit, both alone and with a server's additions.
func TestUnit(t *testing.T) {
	read := func(name string) string { return harness.ReadFile(t, "../../packaging", name) }
	unit := read("sheaf.service")
	program := "/usr/local/bin/agent" // as in the guide; the check needs an existing program
	if !strings.Contains(unit, "ExecStart="+program+" start -config /etc/sheaf.d\n") {
		t.Fatalf("the unit does not start %s:\n%s", program, unit)
	}
	for _, c := range []struct {
		name, unit, dropIn, fault string
	}{
		{name: "alone", unit: unit},
		{name: "of a server", unit: unit, dropIn: read("sheaf-server.conf")},
		{name: "with a typo", unit: strings.Replace(unit, "KillMode=mixed", "KillMode=mixd", 1), fault: "mixd"},
		{name: "of a server with a typo", unit: unit, dropIn: "[Service]\nProtectSystem=strickt\n", fault: "strickt"},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := t.TempDir()

			harness.WriteFile(t, dir+"/sheaf.service", strings.Replace(c.unit, program, "/bin/true", 1))
			if c.dropIn != "" {
				harness.WriteFile(t, dir+"/sheaf.service.d/server.conf", c.dropIn)
			}
			verify := exec.Command("systemd-analyze", "verify", "--man=no", "sheaf.service")
			verify.Env = append(os.Environ(), "SYSTEMD_UNIT_PATH="+dir+":")
			out, err := verify.CombinedOutput()
			if err != nil && len(out) == 0 {
				t.Fatalf("systemd-analyze (make system-packages installs it): %v", err)
			}
			var ours []string // the machine's own units may have errors, too
			for line := range strings.Lines(string(out)) {
				if strings.Contains(line, dir) || strings.Contains(line, "sheaf.service") {
					ours = append(ours, line)
				}
			}
			switch {
			case c.fault == "" && len(ours) > 0:
				t.Errorf("got diagnostics\n%s\nwant none", strings.Join(ours, ""))
			case c.fault != "" && !strings.Contains(strings.Join(ours, ""), c.fault):
				t.Errorf("got\n%s\nwant a diagnostic", out)
			}
		})
	}
}
