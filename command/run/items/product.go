package items

import (
	"context"
	"slices"

	"github.com/sheaf-run/agent/sheaf"
)

// readProduct lists each file, object, group or row with each combination of a sweep. The list keeps the kind of those items, and so their
// rules. The combinations of an item are consecutive.
func readProduct(ctx context.Context, o Options) (*List, error) {
	sweep, err := Read(ctx, Options{Sweep: o.Sweep})
	if err != nil {
		return nil, err
	}
	o.Sweep, o.ListsObjects, o.Amend = nil, true, withoutRepeats(o.Amend)
	factor, err := Read(ctx, o)
	if err != nil {
		return nil, err
	}
	if err := factor.checkFactor(sweep); err != nil {
		return nil, err
	}
	l := new(*factor)
	l.factor, l.sweep, l.values, l.objects, l.keys, l.starts = factor, sweep, nil, nil, nil, nil
	if factor.Grouped() {
		l.starts = []int32{0}
	}
	for item := range factor.Len() {
		first, end := factor.Members(item)
		for range sweep.Len() {
			l.values = append(l.values, factor.values[first*len(l.Columns):end*len(l.Columns)]...)
			if l.Kind == Objects {
				l.objects = append(l.objects, factor.objects[first:end]...)
			}
			if factor.Grouped() {
				l.keys, l.starts = append(l.keys, factor.keys[item]), append(l.starts, int32(len(l.values)))
			}
		}
	}
	return l, nil
}

// withoutRepeats wraps a function that restores an item once for each combination. amend may be nil.
func withoutRepeats(amend AmendFunc) AmendFunc {
	if amend == nil {
		return nil
	}
	return func(found []string) ([]string, map[string]bool, error) {
		amended, gone, err := amend(found)
		seen := map[string]bool{}
		return slices.DeleteFunc(amended, func(path string) (isRepeat bool) {
			isRepeat, seen[path] = seen[path], true
			return isRepeat
		}), gone, err
	}
}

// checkFactor returns an error unless a sweep can multiply the list.
func (l *List) checkFactor(sweep *List) error {
	switch {
	case l.Kind == Staged:
		return sheaf.Invalid.New("-sweep cannot multiply URLs other than the objects of a bucket").
			WithHint("list the URLs in a file for -rows, and let the command fetch them")
	case l.Batched():
		return sheaf.Invalid.New("-sweep cannot multiply the batches of -n and -max-bytes").WithHint("omit that flag, or use -group-by")
	case l.memberCount()*sweep.Len() > sheaf.MaxPartitions:
		return tooManyError()
	}
	for _, name := range sweep.Columns {
		if slices.Contains(l.Titles(), name) {
			return sheaf.Invalid.Errorf("%q names both a column and a parameter of -sweep", name).WithHint("rename the parameter")
		}
	}
	if l.OutDir() == "" {
		return nil
	}
	return sweep.CheckOutputs(sweep.Out, true)
}

// Multiplier returns the sweep that multiplies the items, or nil.
func (l *List) Multiplier() *List { return l.sweep }

// Parameters returns the names of that sweep.
func (l *List) Parameters() []string {
	if l.sweep == nil {
		return nil
	}
	return l.sweep.Columns
}

// CombinationIndex returns the position of an item's combination in the Multiplier, which must exist.
func (l *List) CombinationIndex(item int) int { return item % l.sweep.Len() }

// Combination returns an item's value of each of the Parameters. The caller must not change them.
func (l *List) Combination(item int) []string {
	if l.sweep == nil {
		return nil
	}
	return l.sweep.Values(l.CombinationIndex(item))
}

// Titles returns the Columns and the Parameters, as tables and other files name them.
func (l *List) Titles() []string {
	if l.Kind == Files || l.Kind == Objects {
		return slices.Concat([]string{"item"}, l.Parameters())
	}
	return slices.Concat(l.Columns, l.Parameters())
}

// Cells returns a member's value for each of the Titles. The caller must not change them.
func (l *List) Cells(member int) []string {
	return append(l.Values(member), l.Combination(l.Item(member))...)
}

// IsTable reports whether the items have named values.
func (l *List) IsTable() bool { return l.Kind == Rows || l.Kind == Sweep || l.sweep != nil }
