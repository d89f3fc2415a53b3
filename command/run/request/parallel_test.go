package request

import "testing"

func TestCommonGlob(t *testing.T) {
	for want, files := range map[string][]string{
		"data/*.csv": {"data/a.csv", "data/b.csv"},
		"*.csv":      {"a.csv", "./b.csv"},
		"FILES...":   {"data/a.csv", "other/b.csv"},
	} {
		if got := commonGlob(files); got != want {
			t.Errorf("got %q for %q, want %q", got, files, want)
		}
	}
}
