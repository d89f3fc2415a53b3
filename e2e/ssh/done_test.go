package ssh

import (
	"testing"

	"github.com/sheaf-run/agent/e2e/rig/harness"
)

func TestDone(t *testing.T) {
	runScenarios(t, "", withPrelude([]scenario{
		{"on ssh", []string{""}, "on='-on ssh:h1'; " + harness.DoneScenario, harness.DoneScenarioOutput},
		{"via", []string{""}, "on='-via h1'; " + harness.DoneScenario, harness.DoneScenarioOutput},
		{"via, ignored", []string{""}, "echo L > .sheafignore; via -done L -sweep n=1 -- echo 2> ~/err; echo $?", "2\n"},
		{"via, second ctrl-c", []string{""}, `echo L > .gitignore
			agent run -via h1 -done L "${third[@]}" > first 2> ~/err & await_third
			kill -INT -$!; await 'grep -q "Ctrl-C again" ~/err'; kill -INT -$!; wait $!; echo $?; said '"3.in" was stopped'; xargs < L
			touch $S/go; sed -i 1d L; via -done L "${third[@]}" | xargs`, "130\n1\n1.in 2.in\n1 3\n"},
	}))
}
