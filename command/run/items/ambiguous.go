package items

import (
	"context"
	"fmt"
	"slices"
	"strings"
)

// maxAmbiguous is the number of arguments up to which one that names a file may still be a glob. Longer lists come from the shell.
const maxAmbiguous = 32

// meansGlob reports whether an argument that names a file stands for other files too. A name with a star is mostly the accident of a
// glob that matched nothing, whereas the other special characters occur in real names.
func (l *List) meansGlob(ctx context.Context, arg string, args []string, out *outDir) bool {
	if !isGlob(arg) || len(args) > maxAmbiguous {
		return false
	}
	count, warnings, notes := len(l.values), len(l.Warnings), len(l.Notes)
	hasOthers := l.expand(ctx, arg, out) == nil && slices.ContainsFunc(l.values[count:], func(match string) bool {
		return !slices.ContainsFunc(args, func(other string) bool { return GuardDash(other) == match })
	})
	l.values, l.skips, l.Warnings, l.Notes = l.values[:count], l.skips[:min(count, len(l.skips))], l.Warnings[:warnings], l.Notes[:notes]
	switch {
	case !hasOthers:
	case strings.ContainsAny(arg, `?[{\`):
		l.Warnings = append(l.Warnings, fmt.Sprintf("%q names a file, so it is no glob; to match the others, rename that file", arg))
	default:
		l.Warnings = append(l.Warnings, fmt.Sprintf(`%q is a glob, and also the name of a file; write \* for that file alone`, arg))
		return true
	}
	return false
}
