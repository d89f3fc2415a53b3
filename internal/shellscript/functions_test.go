package shellscript

import "testing"

func TestCallsFunction(t *testing.T) {
	for script, want := range map[string]bool{
		"sort a": true, "cat a | sort": true, "x=$(sort a)": true, "if sort -c a; then :; fi": true, "a\n  sort\nb": true,
		"sorted a": false, "/usr/bin/sort a": false, "command sort a": false, "# we sort it": false, "sort = 1": false, "sort=1": false,
		"sort(x)": false, "sort() { :; }\nsort a": false, "function sort { :; }\nsort a": false,
	} {
		if got := CallsFunction(script, "BASH_FUNC_sort%%"); got != want {
			t.Errorf("%q: got %t, want %t", script, got, want)
		}
	}
	if CallsFunction("sort a", "sort") {
		t.Error("a plain variable: got true, want false")
	}
}
