package shellscript

import (
	"os"
	"slices"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

var functionName = lazy.Regexp(`\w[\w.:-]*`)

// ExportedFunctions returns the variables with this process's exported functions of bash that texts name, directly or not.
func ExportedFunctions(texts []string) map[string]string {
	found := map[string]string{}
	for texts = slices.Clip(texts); len(texts) > 0; texts = texts[1:] {
		for _, name := range functionName.FindAllString(texts[0], -1) {
			name = "BASH_FUNC_" + name + "%%"
			if body := os.Getenv(name); body != "" && found[name] == "" {
				found[name], texts = body, append(texts, body)
			}
		}
	}
	return found
}
