package items

import (
	"cmp"
	"context"
	"os"
	"os/exec"
	"slices"
	"strings"
)

// ShellOrder returns a function that compares these names as the caller's shell does, by the collation of the locale. Only the C library
// implements that, so it runs the machine's sort.
func ShellOrder(ctx context.Context, names []string) func(a, b string) int {
	locale := cmp.Or(os.Getenv("LC_ALL"), os.Getenv("LC_COLLATE"), os.Getenv("LANG"), "C")
	if locale == "C" || locale == "POSIX" || strings.HasPrefix(locale, "C.") {
		return strings.Compare
	}
	return sortOrder(ctx, names, "-z")
}

// sortOrder returns a function that compares these names as sort does with some flags, or by bytes if it fails.
func sortOrder(ctx context.Context, names []string, flags string) func(a, b string) int {
	if len(names) < 2 {
		return strings.Compare
	}
	names = slices.Clone(names)
	slices.Sort(names)
	input := strings.Join(append(names, ""), "\x00")
	var sorted strings.Builder
	run := func(flags string) error {
		sort := exec.CommandContext(ctx, "sort", flags)
		sort.Stdin, sort.Stdout = strings.NewReader(input), &sorted
		return sort.Run()
	}
	if run(flags+"c") == nil { // they are in that order already; this check takes linear time
		return strings.Compare
	}
	if run(flags) != nil || strings.Count(sorted.String(), "\x00") != len(names) {
		return strings.Compare
	}
	ranks := make(map[string]int, len(names))
	for rank, name := range strings.Split(sorted.String(), "\x00")[:len(names)] {
		ranks[name] = rank
	}
	return func(a, b string) int { return ranks[a] - ranks[b] }
}
