package acl

import "testing"

func TestDeniesExec(t *testing.T) {
	parse := func(rules string) *Policy {
		p, err := Parse("p", []byte(rules))
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	who := Join(parse(`namespace "team-*" { policy = "write" }`), parse(`namespace "team-*" { exec = "deny" }`),
		parse(`namespace "team-ops" { policy = "write" }`))
	for namespace, want := range map[string]bool{"team-a": true, "team-ops": false} {
		if got := who.DeniesExec(namespace); got != want || !who.Allows(SubmitJobs, namespace) || Management.DeniesExec(namespace) {
			t.Errorf("%s: got %t, want %t, and submit-jobs", namespace, got, want)
		}
	}
	for _, rules := range []string{`node { exec = "deny" }`, `namespace "a" { exec = "allow" }`, `namespace "a" { exec = false }`} {
		if _, err := Parse("p", []byte(rules)); err == nil {
			t.Errorf("%s: got no error, want one", rules)
		}
	}
}
