package items

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// maxNamed is the number of groups, and of files in each, that an error names.
const maxNamed = 5

// group turns the members into one item for each key, in the order of the list.
func (l *List) group(ctx context.Context) error {
	re, err := regexp.Compile(l.options.GroupBy)
	if err != nil {
		return sheaf.Invalid.Errorf("invalid -group-by %q: %v", l.options.GroupBy, err).
			WithHint("write a regular expression that captures the key, as in '([^/]*)_R[12]'")
	}
	keys := make([]string, len(l.values))
	for m := range l.values {
		path, ok := l.groupedPath(m), false
		if keys[m], ok = groupKey(re, path, l.Kind == Files); !ok {
			return sheaf.Invalid.Errorf("-group-by %q does not match %q", l.options.GroupBy, path).
				WithHint("change the expression, or list only the files that it matches")
		}
	}
	order := groupedOrder(keys)
	position := make([]int32, len(order))
	for i, m := range order {
		position[m] = int32(i)
		if i == 0 || keys[m] != keys[order[i-1]] {
			l.keys = append(l.keys, keys[m])
			l.starts = append(l.starts, int32(i))
		}
	}
	for name, m := range l.inOut {
		l.inOut[name] = int(position[m])
	}
	l.values, l.skips, l.objects = reorder(l.values, order), reorder(l.skips, order), reorder(l.objects, order)
	l.starts = append(l.starts, int32(len(order)))
	for i := range l.keys {
		if err := l.checkCaptures(re, i); err != nil {
			return err
		}
	}
	if l.piped {
		l.warnUnsorted(ctx)
	}
	if l.options.Uneven {
		return nil
	}
	return l.checkEven()
}

// groupedPath returns what -group-by has to match. For an object it is the path below the fixed part of its URL, as in a split.
func (l *List) groupedPath(member int) string {
	if l.Kind == Objects {
		return l.values[member][l.skips[member]-1:]
	}
	return l.values[member]
}

// reorder returns a value of each member in another order, or nil if there are none.
func reorder[T any](values []T, order []int32) []T {
	if len(values) == 0 {
		return nil
	}
	sorted := make([]T, len(order))
	for i, m := range order {
		sorted[i] = values[m]
	}
	return sorted
}

// groupedOrder returns the indexes of keys in an order in which equal keys are adjacent. Groups are in the order of their first members.
func groupedOrder(keys []string) []int32 {
	firstByKey := map[string]int32{}
	for m, key := range slices.Backward(keys) {
		firstByKey[key] = int32(m)
	}
	order := make([]int32, len(keys))
	first := make([]int32, len(keys))
	for m, key := range keys {
		order[m] = int32(m)
		first[m] = firstByKey[key]
	}
	slices.SortFunc(order, func(a, b int32) int { return int(cmp.Or(first[a]-first[b], a-b)) })
	return order
}

// warnUnsorted names a group whose order seems accidental, as when find has printed R2 before R1.
func (l *List) warnUnsorted(ctx context.Context) {
	var names []string
	var unsorted []int
	for i := range l.keys {
		first, end := l.Members(i)
		if !slices.IsSorted(l.values[first:end]) {
			names = append(names, l.values[first:end]...)
			unsorted = append(unsorted, i)
		}
	}
	byLocale, byVersion := ShellOrder(ctx, names), sortOrder(ctx, names, "-zV")
	for _, i := range unsorted {
		first, end := l.Members(i)
		group := l.values[first:end]
		if !slices.IsSortedFunc(group, byLocale) && !slices.IsSortedFunc(group, byVersion) {
			l.warnf("group %q has the order of the list, which is not sorted: %q\n"+
				"if that is not meant, as with find, pipe the list through `| sort` (with -0, `| sort -z`)",
				l.keys[i], group[:min(len(group), maxNamed)])
			return
		}
	}
}

// groupKey returns the captures of re in a value, joined by underscores, or the whole match if re captures nothing.
func groupKey(re *regexp.Regexp, value string, isFile bool) (key string, ok bool) {
	if isFile && strings.HasPrefix(value, "./-") {
		value = value[len("./"):]
	}
	match := re.FindStringSubmatch(value)
	if match == nil {
		return "", false
	}
	return strings.Join(match[min(1, len(match)-1):], "_"), true
}

// checkCaptures returns an error if different captures, such as a_b and c, and a and b_c, were joined to the key of one group.
func (l *List) checkCaptures(re *regexp.Regexp, item int) error {
	if re.NumSubexp() < 2 {
		return nil
	}
	first, end := l.Members(item)
	want := re.FindStringSubmatch(l.groupedPath(first))
	for m := first + 1; m < end; m++ {
		got := re.FindStringSubmatch(l.groupedPath(m))
		if got != nil && want != nil && !slices.Equal(got[1:], want[1:]) {
			return sheaf.Invalid.Errorf("%q and %q have different captures, but the same key %q", l.values[first], l.values[m],
				l.keys[item]).WithHint("capture the whole key with one pair of parentheses")
		}
	}
	return nil
}

// checkEven returns an error if the groups differ in size. It names a group of the usual size too, because either may be incomplete.
func (l *List) checkEven() error {
	counts, usual := map[int]int{}, 0
	for i := range l.keys {
		first, end := l.Members(i)
		size := end - first
		counts[size]++
		if cmp.Or(counts[size]-counts[usual], size-usual) > 0 { // of equally common sizes, the larger one is usual
			usual = size
		}
	}
	if len(counts) <= 1 {
		return nil
	}
	var common, named []string
	for i := range l.keys {
		first, end := l.Members(i)
		list, limit := &named, maxNamed
		if end-first == usual {
			list, limit = &common, 1
		}
		if len(*list) < limit {
			*list = append(*list, fmt.Sprintf("%q has %d %q", l.keys[i], end-first, l.values[first:min(end, first+maxNamed)]))
		}
	}
	if counts[usual] > 1 {
		common = append(common, fmt.Sprintf("like %d more", counts[usual]-1))
	}
	if rest := len(l.keys) - counts[usual] - len(named); rest > 0 {
		named = append(named, fmt.Sprintf("and %d more groups differ", rest))
	}
	return sheaf.Invalid.Errorf("groups differ in size: %s, while %s", strings.Join(common, ", "), strings.Join(named, ", ")).
		WithHint("add the missing files, or add -uneven if the groups may differ in size")
}
