package strictshell

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/needs"
)

// TestFailuresAreRecorded uses sh as the agent.
func TestFailuresAreRecorded(t *testing.T) {
	needs.Programs(t, "bash")
	const fail = `agent -c 'exit 3'`
	for script, want := range map[string]string{
		"agent -c true; exits 3 " + fail + "; exits 1 false": "",
		"f() { " + fail + " | cat; }; exits 3 f":             "",
		"sh -c 'exit 4' & exits 4 wait $!":                   "",
		"if false; then :; fi":                               "",

		fail + "; true":                         "got exit code 3, want 0",
		"if " + fail + "; then :; fi":           "got exit code 3, want 0",
		"echo $(" + fail + ")":                  "got exit code 3, want 0",
		"false | cat; true":                     "got exit code 1, want 0",
		"echo $(false)":                         "got exit code 1, want 0",
		"cat <(false)":                          "got exit code 1, want 0",
		"false & wait $!":                       "got exit code 1, want 0",
		"exits 2 " + fail:                       "got exit code 3, want 2",
		"exits 3 agent -c true":                 "got exit code 0, want 3",
		"exits 3 " + fail + "; " + fail:         "got exit code 3, want 0",
		"f() { false; agent -c :; }; exits 1 f": "got exit code 1, want 0",
		"f() { :; }; exits 3 f; exits 1 false":  "no agent command",
		"exec true; false":                      "did not reach its end",
		"exit 0; false":                         "did not reach its end",
		"agent() { :; }":                        "did not reach its end",
		"sleep 60 & true & wait $!; wait $!":    "still running",
	} {
		s := New(t, t.TempDir(), "sh")
		runErr := exec.Command("bash", "-c", s.Script(script)).Run()
		err := s.Check()
		if want == "" && (err != nil || runErr != nil) || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: got %v and %v, want %q", script, runErr, err, want)
		}
	}
}

func TestValidate(t *testing.T) {
	for script, valid := range map[string]bool{
		`agent run -- '! a && b || c &' "x || y" 2>&1`:        true,
		"until a || ! b; do :; done; [[ a && ! b ]]; [ ! a ]": true,
		"a & wait $!":              true,
		"! a":                      false,
		"for i in 1; do ! a; done": false,
		"while a; do ! b; done":    false,
		"a && b":                   false,
		"a || true":                false,
		"a & b":                    false,
		"a & wait":                 false,
		"set +e":                   false,
		"a | grep -q b":            false,
		"a | head -1":              false,
	} {
		if err := validate(script); (err == nil) != valid {
			t.Errorf("%s: got %v, want valid: %v", script, err, valid)
		}
	}
}

func TestValidateExec(t *testing.T) {
	for script, valid := range map[string]bool{
		"a; agent run -- 'b; c' < <(d | e)": true,
		"agent run; a":                      false,
		"agent run | a":                     false,
		"(agent run)":                       false,
		"a":                                 false,
	} {
		if err := validateExec(script); (err == nil) != valid {
			t.Errorf("%s: got %v, want valid: %v", script, err, valid)
		}
	}
}
