package command

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/command/job/connection"
)

// TestACLWorkflow walks through an operator's work with policies, tokens and namespaces, and checks the permissions of the
// resulting tokens.
func TestACLWorkflow(t *testing.T) {
	startDev(t, "-acl")
	ctx := context.Background()
	dir := t.TempDir()
	for _, name := range []string{"SHEAF_TOKEN", "SHEAF_NAMESPACE"} {
		t.Setenv(name, "")
	}
	rootToken := "first-secret-1234567890-1234567890-1234567890"
	secret := writeFile(t, filepath.Join(dir, "secret"), rootToken+"\n")
	short := writeFile(t, filepath.Join(dir, "short"), "abc\n")
	empty := writeFile(t, filepath.Join(dir, "empty"), "\n")
	large := writeFile(t, filepath.Join(dir, "large"), strings.Repeat("x", 2000))
	rules := writeFile(t, filepath.Join(dir, "team.hcl"), "namespace \"team-*\" { policy = \"write\" }\nnode { policy = \"read\" }\n")
	invalid := writeFile(t, filepath.Join(dir, "wrong.hcl"), "namespace \"team-*\" {\n  policy = \"reed\"\n}\n")
	hugeRules := writeFile(t, filepath.Join(dir, "huge.hcl"), strings.Repeat("# rules\n", 10_000))
	job := writeFile(t, filepath.Join(dir, "job.hcl"),
		"job \"there\" {\n  count = 1\n  task \"t\" {\n    driver = \"mock\"\n    config {}\n  }\n}\n")

	namespaced := writeFile(t, filepath.Join(dir, "belongs.hcl"),
		"job \"there\" {\n  namespace = \"team-a\"\n  count     = 1\n  task \"t\" {\n    driver = \"mock\"\n    config {}\n  }\n}\n")

	type step struct {
		name, token string
		args        []string
		code        int
		out, err    string // part of stdout and stderr
	}
	steps := func(all ...step) {
		t.Helper()
		for _, c := range all {
			args := c.args
			if c.token != "" {
				args = append([]string{"-token", c.token}, args...)
			}
			got := runCLI(ctx, args...)
			if got.code != c.code || !strings.Contains(got.out, c.out) || !strings.Contains(got.err, c.err) {
				t.Errorf("%s: got exit code %d, want %d\nstdout: %s\n  want: %s\nstderr: %s\n  want: %s",
					c.name, got.code, c.code, got.out, c.out, got.err, c.err)
			}
		}
	}
	steps(
		step{"without a token", "", []string{"job", "list"}, 1, "", "set SHEAF_TOKEN or -token"},
		step{"anonymous", "", []string{"acl", "token", "self", "-q"}, 0, "anonymous\n", ""},
		step{"short secret", "", []string{"acl", "bootstrap", short}, 2, "", "36 to 128 characters"},
		step{"empty secret", "", []string{"acl", "bootstrap", empty}, 2, "", "is empty"},
		step{"long secret", "", []string{"acl", "bootstrap", large}, 2, "", "more than 1024 bytes"},
		step{"the first token", "", []string{"acl", "bootstrap", "-q", secret}, 0, rootToken + "\n", ""},
		step{"the first token again", "", []string{"acl", "bootstrap"}, 2, "", "server/acl-bootstrap-reset"},
		step{"invalid policy", rootToken, []string{"acl", "policy", "apply", "team", invalid}, 2, "", "wrong.hcl:2:13"},
		step{"a policy that is too large", rootToken, []string{"acl", "policy", "apply", "team", hugeRules}, 2, "",
			"more than 49152 bytes"},
		step{"a policy", rootToken, []string{"acl", "policy", "apply", "-description", "the team", "team", rules}, 0, "",
			"team is in effect"},
		step{"policies", rootToken, []string{"acl", "policy", "list"}, 0, "team  the team", ""},
		step{"one policy", rootToken, []string{"acl", "policy", "show", "team"}, 0, "namespace \"team-*\" { policy = \"write\" }\n", ""},
		step{"no such policy", rootToken, []string{"acl", "policy", "show", "nope"}, 2, "", "agent acl policy list"},
		step{"token with unknown policy", rootToken, []string{"acl", "token", "create", "-policy", "nope"}, 2, "",
			"no policy \"nope\""},
		step{"authority", rootToken, []string{"acl", "authority"}, 0, "in this region", ""},
		step{"a global token without a federation", rootToken, []string{"acl", "token", "create", "-global", "-management"}, 2, "",
			"not in a federation"},
		step{"a namespace", rootToken, []string{"namespace", "apply", "-description", "ours", "team-a"}, 0, "", ""},
		step{"namespaces", rootToken, []string{"namespace", "list", "-q"}, 0, "default\nteam-a\n", ""},
		step{"invalid namespace name", rootToken, []string{"namespace", "apply", "../x"}, 2, "", "name"},
	)
	created := runCLI(ctx, "-token", rootToken, "acl", "token", "create", "-name", "ci", "-policy", "team", "-ttl", "1h", "-t",
		"{{.accessor}} {{.secret}}")
	accessor, teamToken, ok := strings.Cut(strings.TrimSpace(created.out), " ")
	if created.code != 0 || !ok {
		t.Fatalf("got %q, exit code %d and %s, want a token", created.out, created.code, created.err)
	}
	steps(
		step{"an unknown token", "sheaf-nobody", []string{"job", "list"}, 1, "", "the token is not known"},
		step{"token self", teamToken, []string{"acl", "token", "self"}, 0, "policy team\n  namespace \"team-*\"", ""},
		step{"missing permission", teamToken, []string{"acl", "token", "list"}, 1, "", "lacks manage-acl"},
		step{"the wrong namespace", teamToken, []string{"job", "run", job}, 1, "", "lacks submit-jobs in namespace \"default\""},
		step{"the permitted namespace", teamToken, []string{"-namespace", "team-a", "job", "run", "-id", "one", job}, 0, "",
			"one succeeded"},
		step{"namespace in the jobspec", teamToken, []string{"job", "run", "-id", "inside", namespaced}, 0, "",
			"agent job logs -namespace team-a inside"},
		step{"a plan for it", teamToken, []string{"-namespace", "team-a", "job", "plan", job}, 0, "would run 1 partition", ""},
		step{"its list", teamToken, []string{"-namespace", "team-a", "job", "list", "-q"}, 0, "one\n", ""},
		step{"list all namespaces", teamToken, []string{"-namespace", "*", "job", "list", "-q"}, 0, "one\n", ""},
		step{"nodes", teamToken, []string{"node", "list", "-q"}, 0, "", ""},
		step{"drain is denied", teamToken, []string{"node", "drain", "dev"}, 1, "", "lacks write-nodes"},
		step{"no such namespace", rootToken, []string{"namespace", "delete", "nope"}, 2, "", "no namespace \"nope\""},
		step{"tokens", rootToken, []string{"acl", "token", "list"}, 0, accessor + "  ci ", ""},
		step{"one token", rootToken, []string{"acl", "token", "show", accessor}, 0, "policies  team\n", ""},
	)
	if all := runCLI(ctx, "-token", rootToken, "acl", "token", "list", "-json"); strings.Contains(all.out, teamToken) ||
		strings.Contains(all.out, rootToken) {
		t.Errorf("got %s, want a list without secrets", all.out)
	}
	// The environment takes precedence over the user's token file.
	file := connection.TokenFile()
	if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
		t.Fatal(err)
	}
	writeFile(t, file, teamToken+"\n")
	steps(step{"a file that others may read", "", []string{"acl", "token", "self"}, 2, "", "others can read " + file})
	if err := os.Chmod(file, 0o600); err != nil {
		t.Fatal(err)
	}
	steps(step{"the file", "", []string{"acl", "token", "self", "-q"}, 0, accessor, ""})
	t.Setenv("SHEAF_TOKEN", rootToken)
	t.Setenv("SHEAF_NAMESPACE", "team-a")
	steps(
		step{"the environment", "", []string{"acl", "token", "self", "-t", "{{.token.type}}"}, 0, "management", ""},
		step{"a flag", teamToken, []string{"acl", "token", "self", "-q"}, 0, accessor, ""},
		step{"its namespace", "", []string{"job", "run", "-id", "two", "-exec", "--", "true"}, 0, "", "two succeeded"},
		step{"namespace of the run", "", []string{"job", "inspect", "two", "-t", "{{.job.namespace}}"}, 0, "team-a\n", ""},
		step{"no token", "", []string{"acl", "token", "delete", "nope"}, 2, "", "no token has the accessor \"nope\""},
		step{"delete the token", "", []string{"acl", "token", "delete", accessor}, 0, "", ""},
		step{"deleted token", teamToken, []string{"job", "list"}, 1, "", "the token is not known"},
		step{"start a long run", "", []string{"job", "run", "-detach", "-id", "long", "-exec", "--", "sleep", "600"}, 0, "long\n", ""},
		step{"namespace with an active run", "", []string{"namespace", "delete", "team-a"}, 2, "", "long"},
		step{"stop it", "", []string{"job", "stop", "long"}, 0, "long cancelled", ""},
		step{"delete the policy", "", []string{"acl", "policy", "delete", "team"}, 0, "", ""},
		step{"namespace with finished runs", "", []string{"namespace", "delete", "team-a"}, 0, "", ""},
		step{"remaining namespaces", "", []string{"namespace", "list", "-q"}, 0, "default\n", ""},
	)
}
