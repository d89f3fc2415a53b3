package sheaf_test

import (
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

func TestOneLetterUnitsAreBinary(t *testing.T) {
	for text, want := range map[string]sheaf.Size{"2G": 2 << 30, "2g": 2 << 30, "2Gi": 2 << 30, "1.5 K": 1536, "3M": 3 << 20, "2GB": 2e9} {
		if got, err := sheaf.ParseSize(text); got != want || err != nil {
			t.Errorf("%s: got %d, %v, want %d", text, got, err, want)
		}
	}
}
