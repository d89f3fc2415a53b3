package via

import (
	"slices"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/term/output"
)

func runCommand() *cobra.Command {
	c := &cobra.Command{Use: "run"}
	(&cobra.Command{Use: "agent"}).AddCommand(c)
	c.Flags().String("on", "local", "")
	c.Flags().String("o", "", "`DIR`")
	c.Flags().Bool("detach", false, "")
	return c
}

func TestParseLine(t *testing.T) {
	l := parseLine(runCommand(), strings.Fields("run a=b -j4 --o=x -detach - -o run -- cp -o {}"))
	got := []string{strings.Join(l.items(), " "), l.last("o"), strings.Join(l.without("detach", "o").words(), " ")}
	if want := []string{"a=b -", "run", "run a=b -j4 - -- cp -o {}"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func FuzzParseLine(f *testing.F) {
	f.Add("run a -o=x -o y -detach -- b")
	c := runCommand()
	f.Fuzz(func(t *testing.T, text string) {
		args := strings.Split(text, " ")
		if got := parseLine(c, args).words(); !slices.Equal(got, args) {
			t.Errorf("got %q, want %q", got, args)
		}
	})
}

func TestOtherSystems(t *testing.T) {
	for _, c := range []struct{ system, on, want string }{
		{"darwin", "slurm", "agent run -via HOST -on slurm '*.txt' -- wc {}"},
		{"darwin", "ssh:gpu1", "agent run -via gpu1 '*.txt' -- wc {}"},
		{"windows", "local", "WSL 2"},
		{"windows", "cluster", ""},
		{"linux", "slurm", ""},
	} {
		command := runCommand()
		check(t, command.Flags().Set("on", c.on))
		f := Flag{ui: &output.UI{Args: []string{"run", "-on", c.on, "*.txt", "--", "wc", "{}"}}}
		if err := f.checkSystem(command, c.system); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("-on %s on %s: got %v, want %q", c.on, c.system, err, c.want)
		}
	}
}

func TestParseDestination(t *testing.T) {
	for value, want := range map[string]string{"h": "h ", "me@h:22:/scratch/me/": "me@h:22 /scratch/me", "[::1]:/x": "[::1] /x",
		"": "", "a,b": "", "ssh://h": "", "h:dir/x": "", ":/x": ""} {
		d, err := parseDestination(value)
		if got := d.login + " " + d.base; (err != nil) != (want == "") || err == nil && got != want {
			t.Errorf("%q: got %q and %v, want %q", value, got, err, want)
		}
	}
}
