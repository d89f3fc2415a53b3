package items

import (
	"context"
	"slices"
	"strings"
)

// maxAmbiguous is the number of arguments up to which one that names a file may still be a glob. A longer list was expanded by the shell.
const maxAmbiguous = 32

// meansGlob decides about an argument that both names a file and matches other files. A file with a star in its name is usually left
// by a glob that once matched nothing, so such an argument is a glob. The other special characters occur in real names.
func (l *List) meansGlob(ctx context.Context, arg string, args []string, out *outDir) bool {
	if !isGlob(arg) || len(args) > maxAmbiguous || !l.matchesOthers(ctx, arg, args, out) {
		return false
	}
	if strings.ContainsAny(arg, `?[{\`) {
		l.warnf("%q names a file, so it is no glob; to match the others, rename that file", arg)
		return false
	}
	l.warnf(`%q is a glob, and also the name of a file; write \* for that file alone`, arg)
	return true
}

// matchesOthers reports whether a glob matches a file that is not among args.
func (l *List) matchesOthers(ctx context.Context, glob string, args []string, out *outDir) bool {
	trial := &List{options: l.options, workDir: l.workDir}
	if trial.expand(ctx, glob, out) != nil {
		return false
	}
	for _, match := range trial.values {
		isNamed := slices.ContainsFunc(args, func(arg string) bool { return GuardDash(arg) == match })
		if !isNamed {
			return true
		}
	}
	return false
}
