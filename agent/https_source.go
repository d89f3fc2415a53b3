//go:build linux

package agent

import (
	"fmt"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/sheaf-run/agent/data/source/https"
	"github.com/sheaf-run/agent/sheaf"
)

// host reads the files that the block names.
func (c HTTPSConfig) host() (https.Host, error) {
	field := fmt.Sprintf("client.https %q", c.Pattern)
	h := https.Host{Pattern: c.Pattern, Private: c.Private, Namespaces: c.Namespaces}
	if c.CAFile != "" {
		data, err := readText(c.CAFile)
		if err != nil {
			return h, fmt.Errorf("%s: read the CA file: %w", field, err)
		}
		h.CAs = data
	}
	if c.HeaderFile == "" {
		return h, nil
	}
	data, err := readText(c.HeaderFile)
	if err != nil {
		return h, fmt.Errorf("%s: read the headers: %w", field, err)
	}
	h.Headers = map[string]string{}
	n := 0
	for line := range strings.Lines(string(data)) {
		n++
		line = strings.TrimSpace(line)
		if line == "" {
			continue
		}
		name, value, ok := strings.Cut(line, ":")
		value = strings.TrimSpace(value)
		if !ok || !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(value) { // do not reveal the value
			return h, sheaf.Invalid.Errorf("line %d of %s is not a header", n, c.HeaderFile).WithField(field + ".header_file").
				WithHint("write one header per line, as Name: value")
		}
		h.Headers[name] = value
	}
	return h, nil
}
