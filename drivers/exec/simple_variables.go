package exec

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"
)

// maxShellLevel is the highest SHLVL that bash increments without a warning.
const maxShellLevel = 998

// ownVariables change what bash does, or get new values from it.
var ownVariables = strings.Fields(`SHELLOPTS POSIXLY_CORRECT POSIX_PEDANTIC EXECIGNORE IFS OPTIND OPTERR PS4 PPID LINENO RANDOM SRANDOM
	HISTCMD SECONDS COMP_WORDBREAKS DIRSTACK FUNCNAME GROUPS PIPESTATUS`)

// needsBash reports whether a variable has an effect on a script that only starts a program with some name.
func needsBash(variable, program string) bool {
	name, _, _ := strings.Cut(variable, "=")
	if function, isFunction := strings.CutPrefix(name, "BASH_FUNC_"); isFunction {
		return slices.Contains([]string{program + "%%", "set%%", "shift%%"}, function) // Sheaf's own commands come first
	}
	return strings.HasPrefix(name, "BASH") || strings.HasPrefix(name, "EPOCH") || strings.HasPrefix(name, "sheaf_") ||
		slices.Contains(ownVariables, name)
}

// asFromBash returns the variables that bash would pass to a program, which it has found at a path. dir has no links. Bash replaces itself
// by a program without redirections, and otherwise starts it one level deeper.
func asFromBash(attr *syscall.ProcAttr, name, path, dir string, hasRedirections bool) (env []string, ok bool) {
	level, err := strconv.Atoi(cmp.Or(getenv(attr.Env, "SHLVL"), "0"))
	if err != nil || level < 0 || level > maxShellLevel || level == 0 && seemsRemote(attr) {
		return nil, false
	}
	if hasRedirections {
		level++
	}
	if pwd := getenv(attr.Env, "PWD"); pwd != dir && filepath.IsAbs(pwd) && isSameFile(pwd, dir) {
		if dir = pwd; pwd != filepath.Clean(pwd) {
			return nil, false
		}
	}
	env = make([]string, 0, len(attr.Env)+3)
	for _, v := range attr.Env {
		switch variable, value, _ := strings.Cut(v, "="); {
		case needsBash(v, name), variable == "OLDPWD" && value != "" && !filepath.IsAbs(value):
			return nil, false
		case variable == "_", variable == "PWD", variable == "SHLVL", variable == "PS1", variable == "PS2":
		case variable != "OLDPWD" || isDir(value):
			env = append(env, v)
		}
	}
	return append(env, "PWD="+dir, "SHLVL="+strconv.Itoa(level), "_="+path), true
}

// seemsRemote reports whether a first bash would take itself for that of sshd, and read ~/.bashrc.
func seemsRemote(attr *syscall.ProcAttr) bool {
	_, hasClient := lookupEnv(attr.Env, "SSH_CLIENT")
	_, hasOldClient := lookupEnv(attr.Env, "SSH2_CLIENT")
	var stdin unix.Stat_t
	return hasClient || hasOldClient || unix.Fstat(int(attr.Files[0]), &stdin) != nil || stdin.Mode&unix.S_IFMT == unix.S_IFSOCK
}

func isSameFile(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(infoA, infoB)
}

func isDir(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.IsDir()
}
