package jobspec

import (
	"bytes"
	"encoding/json"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/hashicorp/hcl/v2/hclwrite"
)

// Format returns the canonical layout of a jobspec, HCL or JSON: aligned, with two spaces per level and \n as line
// ending. name is used in messages. Format checks only the syntax; the error for it is a [Diagnostics].
func Format(name string, src []byte) ([]byte, error) {
	data, ds := normalize(name, src, MaxJob)
	if len(ds) > 0 {
		return nil, ds
	}
	if isJSON(data) {
		if p, offset := checkJSONSyntax(data); p != nil {
			return nil, Diagnostics{diagnosticAt(name, data, offset, offset+1, p)}
		}
		var out bytes.Buffer
		if err := json.Indent(&out, bytes.TrimSpace(data), "", "  "); err != nil {
			return nil, err
		}
		out.WriteByte('\n')
		return out.Bytes(), nil
	}
	if ds := checkComplexity(name, data); len(ds) > 0 {
		return nil, ds
	}
	if _, diags := hclsyntax.ParseConfig(data, name, hcl.InitialPos); diags.HasErrors() {
		d := &decoder{file: name, sources: map[string][]byte{name: data}, failedPaths: map[string]bool{}}
		d.reportHCL("", diags)
		return nil, d.diags.truncate()
	}
	// Without a \n at the end, the formatter leaves spaces at the end of the last line.
	out := hclwrite.Format(append(data, '\n'))
	return append(bytes.TrimRight(out, " \n"), '\n'), nil
}
