package slurm

import (
	"strings"
	"testing"
	"time"
)

func TestWalltime(t *testing.T) {
	const invalid = -1
	for text, want := range map[string]time.Duration{
		"2h": 2 * time.Hour, "90": 90 * time.Minute, "2:30": 150 * time.Second, "01:00:00": time.Hour,
		"48:00:08": 48*time.Hour + 8*time.Second,
		"1-12":     36 * time.Hour, "1-0:30": 24*time.Hour + 30*time.Minute, "2-00:00:09": 48*time.Hour + 9*time.Second,
		"": invalid, "1-": invalid, "1:2:3:4": invalid, "1:h": invalid, "999999-0": invalid,
	} {
		var w walltime
		if err := w.Set(text); (err != nil) != (want == invalid) || err == nil && time.Duration(w) != want {
			t.Errorf("%q: got %v and %v, want %v", text, time.Duration(w), err, want)
		}
	}
}

func TestTimeoutFitsWalltime(t *testing.T) {
	for longest, f := range map[time.Duration]flags{
		40 * time.Second:           {walltime: time.Minute},
		85 * time.Second:           {walltime: 100 * time.Second},
		time.Hour - 50*time.Second: {sbatch: []string{"--time=1:00:00"}},
	} {
		if err := f.checkTimeout(longest); err != nil {
			t.Errorf("%v: %v", longest, err)
		}
		if err := f.checkTimeout(longest + time.Second); err == nil || !strings.HasSuffix(err.Error(), "-timeout to "+longest.String()) {
			t.Errorf("more than %v: got %v", longest, err)
		}
	}
}
