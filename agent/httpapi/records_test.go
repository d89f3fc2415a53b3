package httpapi_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/api"
)

// TestRecordsOfManyFiles: all files of a partition are listed once, even if they need more than one message from the
// node.
func TestRecordsOfManyFiles(t *testing.T) {
	const files = 9000
	var outputs []string
	for i := range files {
		outputs = append(outputs, fmt.Sprintf(`"/out/f%04d":""`, i))
	}
	s := startAgent(t)
	s.runJob("many", `{"name":"many","task":{"name":"t","driver":"mock","config":{"outputs":{`+strings.Join(outputs, ",")+
		`}}},"outputs":[{"name":"out","path":"/out"}]}`)
	listed, lines := 0, 0
	err := s.client().Records(t.Context(), "many", nil, true, func(r api.Record) error {
		for _, f := range r.Files {
			if want := fmt.Sprintf("f%04d", listed); f.Path != want {
				return fmt.Errorf("file %q is listed where %q should be", f.Path, want)
			}
			listed++
		}
		lines++
		if more := listed < files; r.More != more {
			return fmt.Errorf("line %d, with %d files listed, says that more comes: %v", lines, listed, r.More)
		}
		return nil
	})
	if err != nil || listed != files || lines < 2 {
		t.Errorf("got %d files in %d lines, %v, want %d files in several lines", listed, lines, err, files)
	}
}
