package setup

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/sheaf-run/agent/drivers/driverpb"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

const (
	// variablesFile is the file of an environment that has variables for its tasks.
	variablesFile = "sheaf.env"
	// wrapperFile is the program of an environment that starts its tasks. It gets their command as its arguments.
	wrapperFile = "sheaf.run"
	// maxVariableBytes limits variablesFile to half of what the kernel allows for one variable.
	maxVariableBytes = 64 << 10
)

// Environment is a built environment. It is not evicted until it is released.
type Environment struct {
	Dir       string
	mount     *driverpb.Mount
	variables []string // NAME=value
	wrapper   string   // the path of wrapperFile; "" if there is none
	lock      *os.File
}

func newEnvironment(dir string, lock *os.File) (*Environment, error) {
	variables, err := readVariables(dir)
	if err != nil {
		return nil, err
	}
	touch(lock.Name())
	e := &Environment{Dir: dir, mount: &driverpb.Mount{Source: dir, Target: dir, ReadOnly: true}, variables: variables, lock: lock}
	if _, err := os.Lstat(dir + "/" + wrapperFile); err == nil {
		e.wrapper = dir + "/" + wrapperFile
	}
	return e, nil
}

func touch(lock string) {
	now := time.Now()
	_ = os.Chtimes(lock, now, now) // it only decides what is evicted
}

// readVariables reads the variables that a setup has left for its tasks. Of those with one name, the last counts.
func readVariables(dir string) (variables []string, err error) {
	root, err := os.OpenRoot(dir) // a link must not lead to a file that only the agent may read
	if err != nil {
		return nil, err
	}
	defer func() { _ = root.Close() }()
	f, err := root.OpenFile(variablesFile, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }() // read-only
	data, err := io.ReadAll(io.LimitReader(f, maxVariableBytes+1))
	if err != nil {
		return nil, err
	}
	if len(data) > maxVariableBytes {
		return nil, fmt.Errorf("%s is larger than the limit of %d KiB", variablesFile, maxVariableBytes>>10)
	}
	for i, line := range strings.Split(string(data), "\n") {
		line = strings.TrimSuffix(line, "\r")
		if line == "" || line[0] == '#' {
			continue
		}
		name, value, ok := strings.Cut(line, "=")
		switch {
		case !ok || name == "" || strings.ContainsAny(name, " \t") || strings.Contains(line, "\x00"):
			return nil, fmt.Errorf("%s:%d: the line is not NAME=value", variablesFile, i+1)
		case name == "PATH" || strings.HasPrefix(name, "SHEAF_"):
			return nil, fmt.Errorf("%s:%d: Sheaf sets %s itself; link programs into $%s/bin",
				variablesFile, i+1, name, sheaf.SetupDirVariable)
		case quotedValue.MatchString(value):
			return nil, fmt.Errorf("%s:%d: values are literal, so the quotes would be part of %s; omit them", variablesFile, i+1, name)
		case needsExpansion(value, string(data)):
			return nil,
				fmt.Errorf(`%s:%d: values are literal, so %s would not be expanded; let the setup do that, as in echo "LIB=$%s/lib"`,
					variablesFile, i+1, name, sheaf.SetupDirVariable)
		}
		variables = append(slices.DeleteFunc(variables, hasName(name)), line)
	}
	return variables, nil
}

var (
	quotedValue = lazy.Regexp(`^("[^"]*"|'[^']*')$`)
	// commonExpansion matches the expansions that people expect of a shell.
	commonExpansion = lazy.Regexp(`^~/|\$\{?(SHEAF_|(PATH|HOME|PWD|USER|TMPDIR)\b)|\$\(`)
	variableUse     = lazy.Regexp(`\$\{?(\w+)`)
)

// needsExpansion reports whether a value of a file was written for a shell. Other dollar signs may be meant, as in $ORIGIN.
func needsExpansion(value, file string) bool {
	if commonExpansion.MatchString(value) {
		return true
	}
	for _, use := range variableUse.FindAllStringSubmatch(value, -1) {
		if strings.Contains("\n"+file, "\n"+use[1]+"=") { // the file itself sets this variable
			return true
		}
	}
	return false
}

func hasName(name string) func(variable string) bool {
	return func(v string) bool { return len(v) > len(name) && v[len(name)] == '=' && v[:len(name)] == name }
}

// Apply gives the environment to an execution. path is its PATH, unless it has its own.
func (e *Environment) Apply(s *driverpb.Start, path string) {
	if i := slices.IndexFunc(s.Env, hasName("PATH")); i >= 0 {
		path = s.Env[i][len("PATH="):]
	}
	s.Env = slices.DeleteFunc(slices.DeleteFunc(s.Env, hasName("PATH")), hasName(sheaf.SetupDirVariable))
	for _, v := range e.variables {
		if !slices.ContainsFunc(s.Env, hasName(v[:strings.IndexByte(v, '=')])) {
			s.Env = append(s.Env, v)
		}
	}
	s.Env = append(s.Env, "PATH="+e.Dir+"/bin:"+path, sheaf.SetupDirVariable+"="+e.Dir)
	slices.Sort(s.Env)
	s.Mounts = append(slices.Clip(s.Mounts), e.mount)
	if e.wrapper != "" {
		s.ConfigJson = wrap(s.ConfigJson, e.wrapper)
	}
}

// wrap returns a config of the exec driver in which a program gets the command as its arguments. Values stay raw, because they need not
// be UTF-8. The driver reports an invalid config.
func wrap(config []byte, program string) []byte {
	var c struct{ Args []json.RawMessage }
	var fields map[string]json.RawMessage
	if json.Unmarshal(config, &fields) != nil || json.Unmarshal(config, &c) != nil || fields["command"] == nil {
		return config
	}
	fields["args"], _ = json.Marshal(slices.Insert(c.Args, 0, fields["command"])) // these were just parsed
	fields["command"], _ = json.Marshal(program)
	config, _ = json.Marshal(fields)
	return config
}

// Release allows the eviction of an environment, which may be nil.
func (e *Environment) Release() {
	if e != nil {
		touch(e.lock.Name())
		_ = e.lock.Close() // nothing was written
	}
}
