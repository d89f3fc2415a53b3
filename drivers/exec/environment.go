package exec

import (
	"cmp"
	"os"
	"os/user"
	"slices"
	"strings"
	"sync"

	"github.com/sheaf-run/agent/internal/localexec"
)

// environment returns the program's environment: the given variables, and the defaults that are missing there.
func environment(taskEnv, defaults []string) (env []string, path string) {
	env = slices.Grow(slices.Clip(taskEnv), len(defaults))
	for _, v := range defaults {
		name := v[:strings.IndexByte(v, '=')+1]
		if !slices.ContainsFunc(taskEnv, func(s string) bool { return strings.HasPrefix(s, name) }) {
			env = append(env, v)
		}
	}
	return env, cmp.Or(getenv(env, "PATH"), localexec.DefaultPath)
}

// getenv returns the value of a variable, or "".
func getenv(env []string, name string) string {
	value, _ := lookupEnv(env, name)
	return value
}

func lookupEnv(env []string, name string) (value string, isSet bool) {
	for _, v := range env {
		if len(v) > len(name) && v[len(name)] == '=' && v[:len(name)] == name {
			return v[len(name)+1:], true
		}
	}
	return "", false
}

// override replaces variables by others, such as those of the execution's devices: a variable of the job must not give it a
// device of another execution.
func override(taskEnv, others []string) []string {
	if len(others) == 0 {
		return taskEnv
	}
	remaining := slices.DeleteFunc(slices.Clone(taskEnv), func(v string) bool {
		name := v[:strings.IndexByte(v, '=')+1]
		return slices.ContainsFunc(others, func(d string) bool { return strings.HasPrefix(d, name) })
	})
	return append(remaining, others...)
}

// defaultEnv returns the variables that programs expect from a shell or a container. LANG is not among
// them: it would change how programs sort and decode text, from node to node. Without a directory for
// temporary files TMPDIR is not set: programs then use /tmp.
func defaultEnv(tmp string) []string {
	home, name := currentUser()
	if home == "" {
		home = cmp.Or(tmp, "/tmp")
	}
	list := []string{"PATH=" + localexec.DefaultPath, "HOME=" + home}
	if tmp != "" {
		list = append(list, "TMPDIR="+tmp)
	}
	if name != "" {
		list = append(list, "USER="+name, "LOGNAME="+name)
	}
	return override(list, inheritedEnv())
}

// inheritedEnv returns the variables of the client, with inherit_env.
var inheritedEnv = sync.OnceValue(func() []string { return localexec.Inherited(os.Environ()) })

// currentUser returns the home directory and the name of the programs' user; "" if there is none.
var currentUser = sync.OnceValues(func() (home, name string) {
	home = os.Getenv("HOME")
	if u, err := user.Current(); err == nil {
		name = u.Username
		if home == "" {
			home = u.HomeDir
		}
	}
	if st, err := os.Stat(home); err != nil || !st.IsDir() || !strings.HasPrefix(home, "/") {
		home = ""
	}
	return home, name
})
