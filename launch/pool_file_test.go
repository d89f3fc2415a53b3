package launch

import (
	"context"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/sheaf-run/agent/sheaf"
)

const minimalPool = "pool \"p\" {\n max = 1\n node {\n cores = 1\n memory = \"1GiB\"\n }\n}\n"

func TestParsePoolsErrors(t *testing.T) {
	for _, tt := range [][3]string{
		{"max = 1", "", `"max" is required`},
		{"max = 1", "max = -1", `p.hcl:1: pool "p": max -1 is out of range`},
		{"max = 1", "max = 1\nidle = 5", `invalid idle "5"`},
		{"max = 1", "max = 1\nlifetime = \"1s\"", "too short"},
		{"max = 1", "max = 1\nlauncher \"telnet\" {}", "unknown launcher"},
		{"max = 1", "max = 1\nlauncher \"command\" { start = \"x\" }", "needs the scripts"},
		{"max = 1", "max = 1\nlauncher \"slurm\" { start = \"x\" }", "has no scripts"},
		{`"1GiB"`, "1024", `invalid memory "1024"`},
		{"cores = 1", "cores = 1\nsources = [\"/data\"]", `invalid source "/data"`},
		{"cores = 1", "cors = 1", `Did you mean "cores"`},
		{"pool", minimalPool + "pool", "two pools"},
		{minimalPool, "", "no pool block"},
	} {
		_, err := ParsePools("p.hcl", []byte(strings.Replace(minimalPool, tt[0], tt[1], 1)))
		if err == nil || !strings.Contains(err.Error(), tt[2]) || sheaf.ClassOf(err) != sheaf.Invalid {
			t.Errorf("%q: got %v, want %q", tt[1], err, tt[2])
		}
	}
}

// TestExamples: the pools of the manual and of the packaging are valid, and so are the configurations of their clients.
func TestExamples(t *testing.T) {
	for _, file := range []string{"../docs/pools.md", "../packaging/kubernetes/pool.hcl"} {
		src, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		pools, err := ParsePools(file, regexp.MustCompile(`(?ms)^pool ".*?^}$`).Find(src))
		if err != nil {
			t.Fatal(err)
		}
		pool := pools[0].WithDefaults()
		pool.Node.Attributes = map[string]string{"a.b": "${x} \"%{y}\"\n"}
		config, diags := hclsyntax.ParseConfig([]byte(clientConfig(pool)), "", hcl.InitialPos)
		if diags.HasErrors() {
			t.Fatal(diags)
		}
		got, diags := config.Body.(*hclsyntax.Body).Blocks[0].Body.Attributes["attributes"].Expr.Value(nil)
		if diags.HasErrors() || got.GetAttr("a.b").AsString() != pool.Node.Attributes["a.b"] {
			t.Errorf("%s: got\n%s\nwant the template's attributes", file, clientConfig(pool))
		}
	}
}

func TestMessagesOmitTheToken(t *testing.T) {
	c := Command{Node: Node{Token: func(context.Context) (string, error) { return "s3cret", nil }},
		StartScript: "set -x; token=$(cat); echo out of quota >&2; false"}
	if _, err := c.Start(t.Context()); err == nil || strings.Contains(err.Error(), "s3cret") ||
		!strings.Contains(err.Error(), "out of quota") {
		t.Errorf("got %v, want the script's message without the token", err)
	}
}

func FuzzParseList(f *testing.F) {
	f.Add("g-1 running\r\n\nother x\ng-2 queued no capacity\n")
	f.Add("g-1\n")
	f.Fuzz(func(t *testing.T, out string) {
		list, _ := parseList(out, "g")
		for _, x := range list {
			if !strings.HasPrefix(x.Name, "g-") || x.State == "" {
				t.Errorf("got %+v, want a launch of the group with a state", x)
			}
		}
	})
}
