package cmdline

import (
	"slices"
	"testing"
)

func TestScratchFiles(t *testing.T) {
	for script, want := range map[string]bool{
		"sort {} > tmp.txt; cat tmp.txt; rm -f tmp.txt": true, `sort {} >t && wc t && rm x "t"`: true,
		"sort {} > t; rm t2": false, "cd {}; ls > t; rm t": false, "sort {} > t.$$; rm t.$$": false, "sort {} > {}.t; rm {}.t": false,
	} {
		c, err := parse(t, table("1", "a", "b"), script)
		if err != nil {
			t.Fatal(err)
		}
		shared := c.SharedPaths(c.Plan(func(int) bool { return true }))
		if got := slices.ContainsFunc(shared, func(s SharedPath) bool { return s.Scratch }); got != want {
			t.Errorf("%s: got a scratch file: %t, want %t", script, got, want)
		}
	}
}
