package agent

import (
	"io"
	"os"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclparse"

	"github.com/sheaf-run/agent/internal/textfile"
	"github.com/sheaf-run/agent/jobspec"
	"github.com/sheaf-run/agent/sheaf"
)

// maxTextBytes limits the files of an operator. The longest are bundles of certificates.
const maxTextBytes = 4 << 20

// readText reads a file that an operator has written, however it was saved.
func readText(name string) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxTextBytes+1))
	if len(data) > maxTextBytes {
		return nil, sheaf.TooLarge.Errorf("%s is too long to be part of a configuration", name).WithLimit(sheaf.Size(maxTextBytes).String())
	}
	return textfile.Decode(data), err
}

func parseFile(parser *hclparse.Parser, name string) (*hcl.File, error) {
	data, err := readText(name)
	if err != nil {
		return nil, sheaf.Invalid.New("read configuration").WithCause(err).WithField("config")
	}
	if err := jobspec.CheckLimits(name, data); err != nil {
		return nil, err
	}
	file, diags := parser.ParseHCL(data, name)
	if diags.HasErrors() {
		return nil, configError(parser, diags)
	}
	return file, nil
}
