package command

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/userfiles/treetest"
)

// TestCommandsOverRegions: commands give the same answers as in one region, or report the difference. The home is us.
func TestCommandsOverRegions(t *testing.T) {
	dir := treetest.Write(t, map[string]string{"eu/1": "eu1\n", "eu/2": "eu2\n", "us/1": "us1\n"})
	config := map[string]string{}
	for _, region := range []string{"eu", "us"} {
		config[region] = fmt.Sprintf("client {\nenabled = true\ndrivers = [\"exec\"]\nfile_root %q { writable = true }\n}\n",
			filepath.Join(dir, region))
	}
	defer startRegionsWith(t, config)()
	job := func(name, body, task string) string {
		return writeFile(t, filepath.Join(dir, name+".hcl"), fmt.Sprintf(`job %q {
  %s
  task "t" {
    driver = "exec"
    config {
      command = "sh"
      args    = ["-c", "echo attempt ${attempt}; test ${attempt} = 2"]
    }
    %s
  }
}
`, name, body, task))
	}
	input := func(name, region string) string {
		return fmt.Sprintf("input %q {\nsource = %q\nmount = \"/%[1]s\"\nregion = %[3]q\n}\n", name, filepath.Join(dir, region), region)
	}
	const (
		inEU   = "multiregion {\nregion \"eu\" {}\n}\n"
		inBoth = "multiregion {\nregion \"eu\" {}\nregion \"us\" {}\n}\n"
		out    = "output \"o\" { path = \"/o\" }\n"
	)
	inputs := input("a", "eu") + input("b", "us") + inBoth
	files := job("files", inputs+`split { glob = "/*/*" }`, "")
	groups := job("groups", inputs+"split {\nglob = \"/*/*\"\ngroup_by = \"([0-9])\"\n}", "")
	empty := job("empty", inputs+out+"split {\nglob = \"/*/none\"\nallow_empty = true\n}", "")
	secret := job("secret", inEU, `secret "key" { env = "KEY" }`)
	publish := func(region string) string {
		return job("to-"+region, inEU+out+fmt.Sprintf("publish { to = %q }", "file://"+filepath.Join(dir, region)), "")
	}
	for _, tt := range []struct {
		args string
		code int
		want string
	}{
		{"job run -id twice " + job("twice", inEU+"count = 3\nretry { delay = \"1ms\" }", ""), 0, "twice succeeded"},
		{"job logs twice/0 -attempt 1", 0, "0@region eu| attempt 1"},
		{"job logs twice/0 -attempt 3", 2, "no log of attempt 3"},
		{"job retry twice -partition 0,2", 2, "partition 0 of run twice has succeeded"},
		{"input preview " + files, 0, "2        4 B  1 atom  /b/1\n3 partitions, 3 atoms, 12 B; the smallest 4 B"},
		{"input preview -n 1 " + files, 0, "/a/1\n… and 2 more"},
		{"input preview -json " + files, 0, `{"index":2,"key":""`},
		{"input preview " + job("none", inputs+`split { glob = "/*/none" }`, ""), 2, "matches no file in any region"},
		{"input preview " + groups, 0, "partitions"},
		{"job plan " + job("unlisted", strings.Replace(inputs, filepath.Join(dir, "eu"), filepath.Join(dir, "eu", "missing"), 1)+
			`split { glob = "/*/*" }`, ""), 2, "region eu: "},
		{"job run " + job("base", inputs+"split {\nbase_path = \"/b\"\nglob = \"/*\"\n}", ""), 2, "none of the inputs of region eu"},
		{"job run " + job("mixed", inputs+"input \"s\" {\nsource = \"file:///s\"\nmount = \"/s\"\n}\n"+`split { glob = "/" }`, ""), 2,
			"with and without a region"},
		{"job plan " + groups, 0, "region us, the home of the run: 1 partition"},
		{"job run -id empty -o " + filepath.Join(dir, "result") + " " + empty, 0, "0 files of output"},
		{"job results empty", 0, "no output files"},
		{"job plan " + publish("us"), 0, "would run"},
		{"job plan " + publish("eu"), 5, "region us, the home of the run, cannot complete the result"},
		{"job plan " + secret, 5, `region us, the home of the run, has no secret "key"`},
		{"job run " + secret, 2, "-job secret -region us"},
	} {
		got := runCLI(t.Context(), strings.Fields(tt.args)...)
		if got.code != tt.code || !strings.Contains(got.out+got.err, tt.want) {
			t.Errorf("agent %s: got exit %d\n%s%s\nwant exit %d and %q", tt.args, got.code, got.out, got.err, tt.code, tt.want)
		}
	}
}
