// Package envvar decides which inherited variables affect the reuse of results. Those that a command spells out are compared. A change of
// any other is only reported.
package envvar

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"regexp"
	"slices"
	"strings"
	"sync"
)

func lazy(expr string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expr) })
}

var (
	// use matches $A and ${A}, with an index or offset; the start of arithmetic; and the other places where bash reads bare names.
	use = lazy(`\$\{[#!]?\w+(?:\[[^\]]*\]|:[^-=?+}][^}]*)?|\$\w+|\(\(|\$\[[^\]]*|` +
		`\blet\s[^;&|\n]*|\w* +-(?:eq|ne|[lg][te]) +\w*`)
	word = lazy(`\b[A-Za-z_]\w*`)
	// volatile matches the variables that differ between logins, shells or tasks.
	volatile = lazy(`^(_|S?RANDOM|PPID|SECONDS|LINENO|SHLVL|PATH|(OLD)?PWD|TE?MP(DIR)?|(COLOR)?TERM|HOST(NAME)?|` +
		`DISPLAY|LINES|COLUMNS|TMUX(_PANE)?|STY|CUDA_VISIBLE_DEVICES|(BASH|EPOCH).*|(SHEAF|SSH|SLURM|PBS|LSB|XDG|DBUS)_\w*)$`)
	// session matches those of terminals, desktops and service managers. They count only if a command spells them out.
	session = lazy(`^(_.*|PS\d|SHELL|MAIL|EDITOR|VISUAL|PAGER|LESS\w*|LS_?COLORS|TERMCAP|WINDOW(ID)?|XAUTHORITY|KRB5CCNAME|MOTD_SHOWN|` +
		`INVOCATION_ID|JOURNAL_STREAM|HIST(SIZE|FILE|CONTROL)|\w*SESSION(_?ID|_MANAGER)?|` +
		`(TERM|LC_TERMINAL|ITERM|KITTY|KONSOLE|GNOME|VTE|WEZTERM|ALACRITTY|WAYLAND|WSL|VSCODE|ZELLIJ|GPG|SUDO|SYSTEMD|DIRENV|XPC)(_\w*)?)$`)
	credential = lazy(`(?i)(TOKEN|SECRET|PASSW(OR)?D|PASSPHRASE|CREDENTIALS?|APIKEY|(^|_)(KEY|PASS|AUTH))(_|$)`)
)

// Compared returns the variables that a script spells out, except for volatile ones and credentials: a rotated token repeats no work.
func Compared(script string) (names []string) {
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
			if !volatile().MatchString(name) && !credential().MatchString(name) {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Snapshot has a salted hash of each variable of an environment.
type Snapshot struct {
	Salt   string
	Hashes map[string]string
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
	for _, hashes := range []map[string]string{s.Hashes, now.Hashes} {
		for name := range hashes {
			_, set := own[name]
			if !set && s.Hashes[name] != now.Hashes[name] && !volatile().MatchString(name) && !session().MatchString(name) {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}
