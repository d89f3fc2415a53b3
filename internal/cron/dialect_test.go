package cron

import (
	"strings"
	"testing"
	"time"
)

// TestOtherDialects: expressions that cronie, Kubernetes or Nomad accept mean the same here.
func TestOtherDialects(t *testing.T) {
	for cron, want := range map[string]string{
		"0 */24 * * *": "2028-01-31 00:00, 2028-02-01 00:00, 2028-02-02 00:00",
		"*/60 * * * *": "2028-01-30 13:00, 2028-01-30 14:00, 2028-01-30 15:00",
		"0 0 L * *":    "2028-01-31 00:00, 2028-02-29 00:00, 2028-03-31 00:00",
		"0 0 15,l * *": "2028-01-31 00:00, 2028-02-15 00:00, 2028-02-29 00:00",
		"0 0 L 2 *":    "2028-02-29 00:00, 2029-02-28 00:00, 2030-02-28 00:00",
		"0 */12 L * *": "2028-01-31 00:00, 2028-01-31 12:00, 2028-02-29 00:00",
		"0 0 L * thu":  "2028-01-31 00:00, 2028-02-03 00:00, 2028-02-10 00:00",
	} {
		s, err := Parse(cron, "")
		if err != nil {
			t.Fatal(err)
		}
		var starts []string
		for candidate := time.Date(2028, 1, 30, 12, 0, 0, 0, time.UTC); len(starts) < 3; {
			candidate = s.Next(candidate)
			starts = append(starts, candidate.Format("2006-01-02 15:04"))
		}
		if got := strings.Join(starts, ", "); got != want {
			t.Errorf("%s: got %s, want %s", cron, got, want)
		}
	}
	for _, cron := range []string{"*/61 * * * *", "0 */25 * * *", "L * * * *", "0 0 * * L", "0 0 L-1 * *", "0 0 L/2 * *"} {
		if _, err := Parse(cron, ""); err == nil {
			t.Errorf("%s: got a schedule, want an error", cron)
		}
	}
}

func TestInvalidZones(t *testing.T) {
	for _, name := range []string{"Europe", "../etc/passwd", "tzdata.zi", "Local"} {
		if _, err := Parse("0 0 * * *", name); err == nil {
			t.Errorf("%s: got a zone, want an error", name)
		}
	}
}
