package envvar

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// Setting is something in the environment that changes the results of many programs.
type Setting struct{ Name, Value string }

// IsSearchPath reports whether programs find libraries through the setting.
func (s Setting) IsSearchPath() bool {
	return slices.Contains(searchPaths, strings.TrimPrefix(s.Name, "$"))
}

// searchPaths are the variables through which programs find libraries.
var searchPaths = []string{"LD_LIBRARY_PATH", "LD_PRELOAD", "PYTHONPATH", "PYTHONHOME", "R_LIBS", "R_LIBS_USER", "R_LIBS_SITE", "PERL5LIB",
	"NODE_PATH", "CLASSPATH", "RUBYLIB", "GEM_PATH", "JULIA_LOAD_PATH"}

// Settings returns the time zone, the locale and the search paths of libraries. Equivalent spellings have the same value.
func Settings(getenv func(string) string) []Setting {
	settings := []Setting{{"the time zone", describeZone(getenv("TZ"))}, {"the locale", describeLocale(getenv)}}
	for _, name := range searchPaths {
		settings = append(settings, Setting{"$" + name, getenv(name)})
	}
	return settings
}

// Overrides is Settings for one machine. The default locale is left out, because cron and ssh have others than a terminal.
func Overrides(getenv func(string) string) (settings []Setting) {
	for _, name := range slices.Concat([]string{"TZ", "LC_ALL", "LC_COLLATE"}, searchPaths) {
		settings = append(settings, Setting{"$" + name, getenv(name)})
	}
	return settings
}

// describeZone returns the offsets of a zone in the winter and summer of some years.
func describeZone(name string) (offsets string) {
	zone := time.Local
	if name = strings.TrimPrefix(name, ":"); name != "" && name[0] != '/' {
		var err error
		if zone, err = time.LoadLocation(name); err != nil { // such as a POSIX rule
			return name
		}
	}
	for _, year := range []int{1990, 2010, 2020} {
		for _, month := range []time.Month{time.January, time.July} {
			offsets += time.Date(year, month, 1, 0, 0, 0, 0, zone).Format("MST-0700 ")
		}
	}
	return offsets
}

func describeLocale(getenv func(string) string) (locales string) {
	for _, category := range []string{"COLLATE", "CTYPE", "MESSAGES", "MONETARY", "NUMERIC", "TIME"} {
		locale := strings.ToLower(cmp.Or(getenv("LC_ALL"), getenv("LC_"+category), getenv("LANG"), "C"))
		locales += fmt.Sprintln(strings.NewReplacer("-", "", "posix", "c").Replace(locale))
	}
	return locales
}

// sharedHashLen is the length of a hash in a shared snapshot. It shows nearly all changes, and confirms no guess of a value.
const sharedHashLen = 3

// ofCI matches the variables of CI services, which differ in each run.
var ofCI = lazy.Regexp(`^(CI|(CI|GITHUB|GITLAB|RUNNER|ACTIONS|BUILDKITE|CIRCLE|TRAVIS|JENKINS|KUBERNETES)_\w*|` +
	`(BUILD|JOB)_(ID|NUMBER|TAG|URL|DISPLAY_\w+|BUILD\w+))$`)

func isUnshared(name string) bool {
	return IsCredential(name) || IsLogin(name) || IsAmbient(name) || ofCI().MatchString(name)
}

// Shared returns the snapshot for other people: with short hashes, and without credentials and the variables of the machine. s may be nil.
func (s *Snapshot) Shared() *Snapshot {
	if s == nil {
		return nil
	}
	shared := &Snapshot{Salt: s.Salt, Hashes: maps.Clone(s.Hashes), IsShared: true}
	for name, hash := range shared.Hashes {
		if shared.Hashes[name] = hash[:min(len(hash), sharedHashLen)]; isUnshared(name) {
			delete(shared.Hashes, name)
		}
	}
	return shared
}

// IsLocale reports whether a variable sets the locale or the time zone. Those follow a command to other machines.
func IsLocale(name string) bool {
	return name == "LANG" || name == "TZ" || strings.HasPrefix(name, "LC_")
}
