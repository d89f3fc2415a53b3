package command

import (
	"io"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/sheaf-run/agent/command/term/exit"
	"github.com/sheaf-run/agent/command/term/output"
)

// bashWords is the line of cobra's script that needs the package bash-completion. Its replacement, portableBashWords, also
// works without the package: readline splits words at = and :, and it joins them again.
const (
	bashWords         = `    _get_comp_words_by_ref "$@" cur prev words cword` + "\n"
	portableBashWords = `    if declare -F _get_comp_words_by_ref >/dev/null 2>&1; then
    ` + bashWords + `        return
    fi
    local i part joined=
    words=()
    for ((i = 0; i < ${#COMP_WORDS[@]}; i++)); do
        part=${COMP_WORDS[i]}
        if [[ -n $joined || $part == [=:]* ]] && ((i > 0)); then
            words[${#words[@]}-1]+=$part
        else
            words+=("$part")
        fi
        joined=
        [[ $part == *[=:] ]] && joined=1
        ((i == COMP_CWORD)) && cword=$((${#words[@]} - 1))
    done
    cur=${words[cword]}
    prev=${words[cword-1]}
`
)

// completionOutput returns out. If a shell requests completions, it returns a writer that shows flags with one dash if the
// user typed one.
func completionOutput(args []string, out io.Writer) io.Writer {
	requests := []string{cobra.ShellCompRequestCmd, cobra.ShellCompNoDescRequestCmd}
	if len(args) < 2 || !slices.Contains(requests, args[0]) {
		return out
	}
	last := args[len(args)-1]
	return completionWriter{out, strings.HasPrefix(last, "-") && !strings.HasPrefix(last, "--")}
}

type completionWriter struct {
	out     io.Writer
	oneDash bool
}

// Write writes one completion with its description.
func (w completionWriter) Write(p []byte) (int, error) {
	line := strings.ReplaceAll(string(p), "`", "") // the quotes around a flag's type
	if w.oneDash && strings.HasPrefix(line, "--") {
		line = line[1:]
	}
	_, err := io.WriteString(w.out, line)
	return len(p), err
}

const shellNames = "bash|zsh|fish|powershell"

func completionCommand(ui *output.UI) *cobra.Command {
	c := newCommand("completion "+shellNames, "Print a shell completion script",
		"Prints a script that completes commands and flags in a shell.",
		func(c *cobra.Command, args []string) error {
			root := c.Root()
			root.Use = ui.Program // the script completes that name
			switch args[0] {
			case "bash":
				var script strings.Builder
				if err := root.GenBashCompletionV2(&script, true); err != nil {
					return err
				}
				_, err := io.WriteString(ui.Stdout, strings.Replace(script.String(), bashWords, portableBashWords, 1))
				return err
			case "zsh":
				return root.GenZshCompletion(ui.Stdout)
			case "fish":
				return root.GenFishCompletion(ui.Stdout, true)
			case "powershell":
				return root.GenPowerShellCompletionWithDesc(ui.Stdout)
			}
			return exit.Usagef("unsupported shell %q: use bash, zsh, fish or powershell", args[0])
		})
	c.Example = "  source <(agent completion bash)"
	c.ValidArgs = strings.Split(shellNames, "|")
	return c
}
