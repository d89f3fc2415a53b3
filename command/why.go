package command

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/resume/statedir"
	"github.com/sheaf-run/agent/resume/uptodate"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/subpath"
	"github.com/sheaf-run/agent/userfiles/deps"
	"github.com/sheaf-run/agent/userfiles/userfile"
)

// maxExplainedNames is how many files or changes `agent why` names in a line.
const maxExplainedNames = 6

// explanation is the output of `agent why`.
type explanation struct {
	Command string `json:"command"` // its globs, and what follows --
	Dir     string `json:"dir"`
	Out     string `json:"out"`
	*uptodate.Provenance
}

func showWhy(ui *output.UI) *cobra.Command {
	return newCommand("why FILE", "Explain how a file was made",
		"Prints the command of `agent run`, the item and the time that made a file, what the task read, and which of that has changed. "+
			"It knows the commands that have run on this machine.",
		func(c *cobra.Command, args []string) error {
			if userfile.IsURL(args[0]) {
				return exit.Usagef("%q is a URL\nname a file of this machine", args[0])
			}
			origin, err := statedir.Locate()
			if err != nil {
				return err
			}
			file := deps.NewResolver(origin.Dir).Resolve(args[0])
			if !filepath.IsAbs(file) {
				file = filepath.Join(origin.Dir, file)
			}
			if err := statedir.FollowRenames(file); err != nil {
				return err
			}
			found, err := findExplanation(ui, c, origin.Dir, file)
			if err != nil {
				return err
			}
			if found == nil {
				return sheaf.NotFound.Errorf("no command is known to have written %q", args[0]).
					WithHint("it knows the {out} and the traced files of commands that have run on this machine, and no jobspecs")
			}
			if ok, err := ui.Encode(found); ok {
				return err
			}
			return ui.Table(found.rows(origin.Dir))
		})
}

// findExplanation asks the commands of the working directory, and those whose directory or -o has a file. The latest result wins.
func findExplanation(ui *output.UI, c *cobra.Command, cwd, file string) (found *explanation, err error) {
	defer func() { _ = os.Chdir(cwd) }() // all paths of a journal begin at its directory
	for path, d := range statedir.Commands() {
		dir, out := string(d.Dir), d.Out
		if userfile.IsURL(out) {
			out = ""
		}
		isInOut := out != "" && subpath.Within(deps.Relative(dir, file), deps.NewResolver(dir).ResolveDir(out))
		if dir != cwd && !subpath.Within(file, dir) && !isInOut || os.Chdir(dir) != nil {
			continue
		}
		p, err := uptodate.Explain(path, uptodate.Options{Context: c.Context(), Command: uptodate.Command{OutDir: out, Ignore: d.Ignore},
			Warn: ui.WarnLines, OnRead: ui.Counter("read %s files")}, file)
		if err != nil {
			return nil, err
		}
		if p != nil && (found == nil || p.Started.After(found.Started)) {
			found = &explanation{Command: d.Command, Dir: dir, Out: d.Out, Provenance: p}
		}
	}
	return found, nil
}

func (x *explanation) rows(cwd string) [][]string {
	command := "agent run "
	if x.Out != "" {
		command += "-o " + phrase.ShellQuote(x.Out) + " "
	}
	rows := [][]string{{"command", command + x.Command}}
	add := func(name string, values ...string) {
		if more := len(values) - maxExplainedNames; more > 0 {
			values = append(values[:maxExplainedNames:maxExplainedNames], fmt.Sprintf("and %s more", phrase.Comma(more)))
		}
		if len(values) > 0 {
			rows = append(rows, []string{name, strings.Join(values, ", ")})
		}
	}
	if x.Dir != cwd {
		add("directory", x.Dir)
	}
	add("item", x.Items...)
	if !x.Started.IsZero() {
		add("ran", x.Started.Format(time.DateTime))
	}
	add("read", x.Read...)
	if !x.Traced && !x.Started.IsZero() {
		add("trace", "none, so the task may have read more")
	}
	if add("since", x.Changes...); len(x.Changes) == 0 {
		add("since", "its files are unchanged")
	}
	return rows
}
