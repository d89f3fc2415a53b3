package checkout

import (
	"bytes"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/checkout"
	"github.com/sheaf-run/agent/internal/localexec"
	"github.com/sheaf-run/agent/internal/phrase"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// script is a POSIX shell script. In it, $dir is the checkout, and $root is the prefix of the task's paths.
type script struct {
	bytes.Buffer
	*checkout.Manifest
}

func newScript(m *checkout.Manifest) *script {
	s := &script{Manifest: m}
	s.linef("#!/bin/sh\n# Partition %d of run %s. Its inputs and outputs are in root/, and its working directory is work/.",
		m.Partition, m.Run)
	s.linef("set -eu\n%s", `dir=$(CDPATH='' cd -- "$(dirname -- "$0")" && pwd -P)`)
	for _, secret := range m.Secrets {
		if secret.File != "" {
			s.linef("# The task reads secret %q from the file %q.", secret.Name, secret.File)
		}
	}
	switch m.Driver {
	case "containerd":
		s.container()
	case "wasm":
		s.wasm()
	default:
		s.exec()
	}
	return s
}

func (s *script) linef(format string, args ...any) { _, _ = fmt.Fprintf(s, format+"\n", args...) }

// word quotes a value, and replaces its markers by variables.
func word(value string) string {
	parts := strings.Split(value, checkout.Root)
	quoted := phrase.ShellQuote(parts[0])
	for _, part := range parts[1:] {
		if rest, ok := strings.CutPrefix(checkout.Root+part, outMarker); ok {
			quoted += `"$dir"/` + outDir + phrase.ShellQuote(rest)
		} else if rest, ok := strings.CutPrefix(checkout.Root+part, checkout.Cwd); ok {
			quoted += `"$work"` + phrase.ShellQuote(rest)
		} else {
			quoted += `"$root"` + phrase.ShellQuote(part)
		}
	}
	if quoted == "" {
		return "''"
	}
	return quoted
}

func words(values ...[]byte) (list []string) {
	for _, v := range values {
		list = append(list, word(string(v)))
	}
	return list
}

var shellName = lazy.Regexp(`^[A-Za-z_]\w*$`)

// variables returns the task's variables, each after a flag. Secrets come from the environment of the script.
func (s *script) variables(flag string) (lines []string) {
	for _, v := range words(s.Env...) {
		lines = append(lines, flag+v)
	}
	for _, secret := range s.Secrets {
		if secret.Env != "" && shellName.MatchString(secret.Env) {
			lines = append(lines, fmt.Sprintf(`%s%s="${%[2]s:?set it to the value of the secret}"`, flag, secret.Env))
		}
	}
	return lines
}

// command writes the last command: its options on a line each, and then the task's words.
func (s *script) command(options, task []string) {
	stdin := "/dev/null"
	if s.Stdin != nil {
		stdin = inTree(string(s.Stdin))
	}
	if s.Request != nil {
		s.linef("# The task is a worker. It gets one request, and replies on stderr.")
		stdin = `"$dir/request.json"`
		s.linef("printf %%s %s >%s", word(string(s.Request)), stdin)
	}
	s.linef("exec %s \\\n  %s <%s", strings.Join(options, " \\\n  "), strings.Join(task, " "), stdin)
}

// inTree returns the word for the checkout's copy of a path in the task's tree.
func inTree(p string) string { return `"$dir"/` + phrase.ShellQuote(checkout.RootDir+p) }

func (s *script) exec() {
	s.linef(`root=$dir/%s work=$dir/%s`, checkout.RootDir, checkout.WorkDir)
	if s.Setup != "" {
		s.linef(buildEnvironment, phrase.ShellQuote(s.Setup))
	}
	options := []string{`env -i PATH=` + localexec.DefaultPath + ` HOME="${HOME:-$dir}" TMPDIR="${TMPDIR:-/tmp}"`}
	if s.InheritsEnv {
		s.linef("# The task inherited the variables of the shell that started the run. Here it inherits yours.")
		options = []string{"env"}
	}
	if dir := s.Config.WorkDir; dir != "" {
		s.linef("# The task ran in place. On other machines, work/ has the files that it names.")
		s.linef(`if [ -d %s ]; then work=%[1]s; fi`, word(dir))
		options = []string{"env"}
	}
	if len(s.Mounts) > 0 && !s.HostPaths {
		s.mountNamespace()
		options[0] = `"$@" ` + options[0]
	}
	if s.Dir != "" {
		s.linef(`work=$work/%s`, word(s.Dir))
	}
	s.linef(`cd "$work"`)
	task := words(slices.Concat([][]byte{s.Config.Program}, s.Config.Args)...)
	if s.Setup != "" {
		options = append(options, `SHEAF_SETUP_DIR="$dir/setup"`)
		task = append([]string{enterEnvironment}, task...)
	} else if bytes.ContainsRune(s.Config.Program, '=') { // env would take it for a variable
		task = append([]string{`/bin/sh -c 'exec "$@"' sh`}, task...)
	}
	s.command(append(options, s.variables("")...), task)
}

// buildEnvironment runs a setup at the first use of the checkout.
const buildEnvironment = `if [ ! -e "$dir/setup.built" ]; then
  rm -rf "$dir/setup"; mkdir "$dir/setup"
  (cd "$work"; SHEAF_SETUP_DIR=$dir/setup sh -ec %s </dev/null >&2)
  : >"$dir/setup.built"
fi`

// enterEnvironment runs its arguments in the environment that a setup has built.
const enterEnvironment = `/bin/sh -c 'if [ -f "$SHEAF_SETUP_DIR/sheaf.env" ]; then
    while IFS= read -r v; do case $v in ""|"#"*) ;; *) printenv "${v%%=*}" >/dev/null || export "$v" ;; esac
    done <"$SHEAF_SETUP_DIR/sheaf.env"
  fi; if [ -e "$SHEAF_SETUP_DIR/sheaf.run" ]; then set -- "$SHEAF_SETUP_DIR/sheaf.run" "$@"; fi
  PATH=$SHEAF_SETUP_DIR/bin:$PATH; exec "$@"' sh`

// enterNamespace restarts the script in a mount namespace. mirror shows the entries of a host's directory in the task's view, except
// those that the view already has.
const enterNamespace = `
# The task saw its inputs and outputs at their own paths. A private mount namespace puts them there again.
mirror() {
  for entry in "$1"/* "$1"/.[!.]*; do
    if [ -e "$view$entry" ]; then :
    elif [ -L "$entry" ]; then cp -P "$entry" "$view$entry"
    elif [ -d "$entry" ]; then mkdir "$view$entry"; mount --rbind "$entry" "$view$entry" 2>/dev/null || :
    elif [ -e "$entry" ]; then : >"$view$entry"; mount --bind "$entry" "$view$entry" 2>/dev/null || :
    fi
  done
}
if [ "${1-}" != in-namespace ]; then
  for flags in -m -rm; do
    if unshare $flags --root=/ true 2>/dev/null; then exec unshare $flags sh "$dir/run.sh" in-namespace; fi
  done
  echo "run.sh: unshare does not work here: the task gets paths in $root, and paths written in its command may be missing" >&2
  set --
else
  view=$dir/.view root=
  mkdir -p "$view"
  mount -t tmpfs view "$view"
  mount --make-unbindable "$view"`

func (s *script) mountNamespace() {
	s.linef("%s", enterNamespace)
	parents := map[string]bool{"": true}
	for _, m := range s.sortedMounts() {
		target, mode := `"$view"`+phrase.ShellQuote(m.Path), "ro"
		if m.Writable {
			mode = "rw"
		}
		s.linef("  mkdir -p %s; mount --bind -o %s %s %[1]s", target, mode, inTree(m.Path))
		for dir := path.Dir(m.Path); dir != "/"; dir = path.Dir(dir) {
			parents[dir] = true
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(parents)) {
		s.linef("  mirror %s", word(dir))
	}
	s.linef("%s", `  set -- unshare --root="$view" --wd="$work"`+"\nfi\n")
}

func (s *script) sortedMounts() []checkout.Mount {
	return slices.SortedFunc(slices.Values(s.Mounts), func(a, b checkout.Mount) int { return strings.Compare(a.Path, b.Path) })
}

// containerWorkDir is the working directory of a container whose working directory is an output.
const containerWorkDir = "/run/sheaf-work"

func (s *script) container() {
	s.linef("%s", `root='' docker=${DOCKER:-docker}`)
	image := string(s.Config.Program)
	if _, location, ok := sheaf.CutArchive(image); ok {
		s.linef(`image=${IMAGE:-$("$docker" load -q -i %s | sed -n '$s/^Loaded image[^:]*: //p')}`,
			word(strings.TrimPrefix(location, "file://")))
	} else {
		if s.Digest != "" && !strings.Contains(image, "@") {
			image += "@" + s.Digest
		}
		s.linef(`image=${IMAGE:-%s}`, word(image))
	}
	options := []string{`"$docker" run --rm -i --network ` + word(s.Network)}
	for _, m := range s.sortedMounts() {
		target := m.Path + ":ro"
		if m.Writable {
			target = m.Path
		}
		options = append(options, "-v "+inTree(m.Path)+":"+word(target))
	}
	switch {
	case s.WorkDirOutput:
		options = append(options, fmt.Sprintf(`-v "$dir"/%s:%s -w %[2]s`, checkout.WorkDir, containerWorkDir))
	case len(s.Files) > 0:
		s.linef("%s", `"$docker" image inspect "$image" >/dev/null 2>&1 || "$docker" pull "$image" >&2`)
		s.linef("%s", `work=$("$docker" image inspect -f '{{.Config.WorkingDir}}' "$image")`)
		for _, f := range s.Files {
			options = append(options, fmt.Sprintf(`-v "$dir"/%s/%s:"${work%%/}"/%[2]s:ro`, checkout.WorkDir, word(f)))
		}
	}
	args := words(slices.Concat(s.Config.Entrypoint, s.Config.Args)...)
	if len(s.Config.Entrypoint) > 0 {
		options = append(options, "--entrypoint "+args[0])
		args = args[1:]
	}
	s.command(append(options, s.variables("-e ")...), append([]string{`"$image"`}, args...))
}

func (s *script) wasm() {
	s.linef("root=''")
	module := word(string(s.Config.Program))
	options := []string{`"${WASMTIME:-wasmtime}" run`, `--dir "$dir"/` + checkout.WorkDir + "::/"}
	for _, m := range s.sortedMounts() {
		options = append(options, "--dir "+inTree(m.Path)+"::"+word(m.Path))
	}
	s.command(append(options, s.variables("--env ")...),
		append([]string{`"$dir"/` + checkout.ProgramDir + "/" + module}, words(s.Config.Args...)...))
}
