package gossip

import (
	"errors"
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestRepeatedWarningsAreCounted: overloaded agents logged 240,000 lines about their full queues.
func TestRepeatedWarningsAreCounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var out strings.Builder
		log := LibraryLogger(slog.New(slog.NewTextHandler(&out, nil)), errors.New("known"))
		for i := range 1001 {
			if i == 1000 {
				time.Sleep(repeatInterval)
			}
			log.Printf("[WARN] memberlist: handler queue full, dropping message (4) from=10.0.0.%d:7612", i%250)
		}
		log.Print("[ERR] memberlist: another problem")
		if got := out.String(); strings.Count(got, "\n") != 3 || !strings.Contains(got, "omitted=999") {
			t.Errorf("got\n%.1000s\nwant three lines, one with the count of 999", got)
		}
	})
}
