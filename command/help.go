package command

import (
	"bytes"
	"fmt"
	"io"
	"regexp"
	"strings"

	"github.com/spf13/cobra"
)

func init() { cobra.AddTemplateFunc("oneDash", oneDash) }

// flagLine matches a line of flag usages, with the text behind the dashes and the description.
var flagLine = regexp.MustCompile(`^ {2}(-h, | {4})--(.*?) {3,}(.*)$`)

// oneDash rewrites flag usages with a single dash, as this program documents them.
func oneDash(usages string) string {
	lines := strings.Split(usages, "\n")
	names, width := make([]string, len(lines)), 0
	for i, line := range lines {
		if m := flagLine.FindStringSubmatch(line); m != nil {
			names[i] = strings.TrimSpace(m[1] + "-" + m[2])
			width = max(width, len(names[i]))
		}
	}
	for i, line := range lines {
		if names[i] != "" {
			lines[i] = fmt.Sprintf("  %-*s   %s", width, names[i], flagLine.FindStringSubmatch(line)[3])
		}
	}
	return strings.Join(lines, "\n")
}

// oneDashUsage rewrites cobra's usage template to show flags with a single dash.
func oneDashUsage(usage string) string {
	return strings.NewReplacer(
		".LocalFlags.FlagUsages", "oneDash .LocalFlags.FlagUsages", ".InheritedFlags.FlagUsages", "oneDash .InheritedFlags.FlagUsages",
		"--help", "-help",
	).Replace(usage)
}

func (e *env) helpCommand() *cobra.Command {
	return &cobra.Command{
		Use: "help [COMMAND]", Short: "Explain a command", Long: "Shows a command's description and flags.\n\n" + exitHelp,
		RunE: func(c *cobra.Command, given []string) error {
			found, rest, err := c.Root().Find(given)
			if err != nil || len(rest) > 0 {
				return usage("unknown command %q: see `%s -help`", strings.Join(given, " "), c.Root().Name())
			}
			return found.Help()
		},
	}
}

// bashWords is the line of cobra's script that needs the package bash-completion. Its replacement, aloneWords, also
// works without the package: readline splits words at = and :, and it joins them again.
const (
	bashWords  = `    _get_comp_words_by_ref "$@" cur prev words cword` + "\n"
	aloneWords = `    if declare -F _get_comp_words_by_ref >/dev/null 2>&1; then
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

func (e *env) bashCompletion(root *cobra.Command) error {
	var script bytes.Buffer
	if err := root.GenBashCompletionV2(&script, true); err != nil {
		return err
	}
	_, err := io.WriteString(e.out, strings.Replace(script.String(), bashWords, aloneWords, 1))
	return err
}

// completions returns out. If a shell asks for completions, it returns a writer that shows flags with one dash if the
// user typed one.
func completions(args []string, out io.Writer) io.Writer {
	if len(args) < 2 || args[0] != cobra.ShellCompRequestCmd && args[0] != cobra.ShellCompNoDescRequestCmd {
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

func (e *env) completionCommand() *cobra.Command {
	shells := map[string]func(root *cobra.Command) error{
		"bash":       e.bashCompletion,
		"zsh":        func(root *cobra.Command) error { return root.GenZshCompletion(e.out) },
		"fish":       func(root *cobra.Command) error { return root.GenFishCompletion(e.out, true) },
		"powershell": func(root *cobra.Command) error { return root.GenPowerShellCompletionWithDesc(e.out) },
	}
	return &cobra.Command{
		Use: "completion bash|zsh|fish|powershell", Short: "Print a shell completion script",
		Long: "Prints a script that completes commands and flags in a shell.\n\n" + exitHelp, Example: "  source <(agent completion bash)",
		ValidArgs: []string{"bash", "fish", "powershell", "zsh"}, Args: args(1, "one shell: bash, zsh, fish or powershell"),
		RunE: func(c *cobra.Command, given []string) error {
			write, ok := shells[given[0]]
			if !ok {
				return usage("unsupported shell %q: use bash, zsh, fish or powershell", given[0])
			}
			return write(c.Root())
		},
	}
}
