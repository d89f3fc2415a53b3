package agent

import (
	"os"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclparse"

	"github.com/sheaf-run/agent/data/dialect"
)

// readText reads a file that an operator has written, however it was saved.
func readText(name string) ([]byte, error) {
	data, err := os.ReadFile(name)
	return dialect.ToUTF8(data), err
}

func parseFile(parser *hclparse.Parser, name string) (*hcl.File, hcl.Diagnostics) {
	data, err := readText(name)
	if err != nil {
		return nil, hcl.Diagnostics{{Severity: hcl.DiagError, Summary: "Failed to read file", Detail: err.Error()}}
	}
	return parser.ParseHCL(data, name)
}
