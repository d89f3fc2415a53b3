package shellscript

import (
	"fmt"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// StrictMode begins the script of a jobspec's shell. The commands of [Link] follow it, and then the user's text.
const StrictMode = "set -euo pipefail; "

var prelude = lazy.Regexp(`^` + StrictMode + `(ln -sfn "\$SHEAF_\w+" \S+; )*`)

// Link returns a command that links the directory in a variable under a name that needs no quotes.
func Link(variable, name string) string { return fmt.Sprintf(`ln -sfn "$%s" %s; `, variable, name) }

// WithoutPrelude returns what the user has written of the script of a jobspec's shell.
func WithoutPrelude(script string) string { return prelude.ReplaceAllString(script, "") }
