// Package envvar knows the variables that belong to a login or a machine, and decides which inherited variables affect the reuse of
// results. Those that a command or its own files name are compared. A change of any other is only reported. It also knows the
// settings of package installers, which identify an environment.
package envvar

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

const (
	shellSettings = `PS\d|SHELL|MAIL|EDITOR|VISUAL|PAGER`
	// shellValues are set by the shell that runs a command, whatever it inherits.
	shellValues = `_|S?RANDOM|PPID|SECONDS|LINENO|SHLVL|OLDPWD|BASH(_.*|PID|OPTS)?|EPOCH(SECONDS|REALTIME)`
)

var (
	// use matches $A and ${A}, with an index or offset; the start of arithmetic; and the other places where bash reads bare names.
	use = lazy.Regexp(`\$\{[#!]?\w+(?:\[[^\]]*\]|:[^-=?+}][^}]*)?|\$\w+|\(\(|\$\[[^\]]*|` +
		`\blet\s[^;&|\n]*|\w* +-(?:eq|ne|[lg][te]) +\w*`)
	word = lazy.Regexp(`\b[A-Za-z_]\w*`)
	// volatile matches the variables that differ between logins, shells or tasks, and are never compared.
	volatile = lazy.Regexp(`^(PATH|HOME|PWD|TMPDIR|CUDA_VISIBLE_DEVICES|(SLURM|SSH|SHEAF)_\w*|` + shellValues + `)$`)
	// session matches those of terminals, desktops and service managers. They count only if a command spells them out.
	session = lazy.Regexp(`^(` + shellSettings + `|_.*|HOST|LESS\w*|LS_?COLORS|TERMCAP|WINDOW(ID)?|XAUTHORITY|KRB5CCNAME|MOTD_SHOWN|` +
		`TE?MP|(COLOR)?TERM|HOSTNAME|DISPLAY|LINES|COLUMNS|TMUX(_PANE)?|STY|(PBS|LSB|XDG|DBUS)_\w*|` +
		`INVOCATION_ID|JOURNAL_STREAM|HIST(SIZE|FILE|CONTROL)|\w+_SESSION|\w*SESSION(_?ID|_MANAGER)|` +
		`(TERM|LC_TERMINAL|ITERM|KITTY|KONSOLE|GNOME|VTE|WEZTERM|ALACRITTY|WAYLAND|WSL|VSCODE|ZELLIJ|GPG|SUDO|SYSTEMD|DIRENV|XPC)(_\w*)?)$`)
	// machine matches the others that each machine or installation has its own values for.
	machine = lazy.Regexp(`^(` + shellSettings +
		`|USER(NAME)?|LOGNAME|HOSTNAME|(COLOR)?TERM|DISPLAY|VIRTUAL_ENV|LANG|TZ|(LC|CONDA|XDG)_\w*)$`)
	// credential matches the variables that are not compared, because a rotated token must repeat no work.
	credential = lazy.Regexp(`(^|_)` + secretWords + `(_|$)|` + secretWords + `$`)
	// installerCredential matches the settings of installers that stay out of an environment's identity.
	installerCredential = lazy.Regexp(`(?i)(TOKEN|SECRET|PASSW(OR)?D|PASSPHRASE|CREDENTIALS?|APIKEY|(^|_)(KEY|PASS|AUTH))(_|$)`)
)

const secretWords = `(TOKEN|SECRET|PASSWORD|API_KEY|ACCESS_KEY)`

// IsLogin reports whether a variable may differ between two logins of a user, although nobody has changed it.
func IsLogin(name string) bool { return volatile().MatchString(name) || session().MatchString(name) }

// IsAmbient reports whether a variable describes the place where a task runs, and is no parameter even if a script reads it.
func IsAmbient(name string) bool { return volatile().MatchString(name) || machine().MatchString(name) }

// IsVolatile reports whether Sheaf or the shell sets a variable anew for each task.
func IsVolatile(name string) bool { return volatile().MatchString(name) }

// IsCredential reports whether the name of a variable for an installer suggests a secret.
func IsCredential(name string) bool {
	return credential().MatchString(name) || installerCredential().MatchString(name)
}

// IsUncompared reports whether a variable is one of the credentials that Compared leaves out.
func IsUncompared(name string) bool { return credential().MatchString(name) }

// Compared returns the variables that a script spells out, except for volatile ones and credentials.
func Compared(script string) []string {
	return slices.DeleteFunc(Spelled(script), credential().MatchString)
}

// Spelled returns the variables that a script spells out, except for volatile ones.
func Spelled(script string) (names []string) {
	if !strings.ContainsAny(script, "$([") && !strings.Contains(script, "let") {
		return nil
	}
	for _, at := range use().FindAllStringIndex(script, -1) {
		end := at[1]
		if script[at[0]] == '(' {
			for depth := 2; depth > 0 && end < len(script); end++ {
				switch script[end] {
				case '(':
					depth++
				case ')':
					depth--
				}
			}
		}
		for _, name := range word().FindAllString(script[at[0]:end], -1) {
			if !volatile().MatchString(name) {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Snapshot has a salted hash of each variable of an environment.
type Snapshot struct {
	Salt     string
	Hashes   map[string]string
	IsShared bool `json:",omitempty"` // see Shared
}

// Take returns the snapshot of NAME=VALUE assignments.
func Take(env []string) *Snapshot { return take(env, rand.Text()) }

func take(env []string, salt string) *Snapshot {
	s := &Snapshot{Salt: salt, Hashes: map[string]string{}}
	for _, assignment := range env {
		name, _, _ := strings.Cut(assignment, "=")
		sum := sha256.Sum256([]byte(salt + assignment))
		s.Hashes[strings.ToValidUTF8(name, "?")] = hex.EncodeToString(sum[:8])
	}
	return s
}

// Changed returns the variables that are new, different or gone in env, except for those of a login and those that tasks get from own.
// A nil snapshot has no changes.
func (s *Snapshot) Changed(env []string, own map[string]string) (names []string) {
	if s == nil {
		return nil
	}
	now := take(env, s.Salt)
	if s.IsShared {
		now = now.Shared()
	}
	for _, hashes := range []map[string]string{s.Hashes, now.Hashes} {
		for name := range hashes {
			_, set := own[name]
			if !set && s.Hashes[name] != now.Hashes[name] && !IsLogin(name) {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
