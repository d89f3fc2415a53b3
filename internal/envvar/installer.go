package envvar

import (
	"crypto/sha256"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/sheaf-run/agent/sheaf/lazy"
)

// maxSettingBytes limits the files that are compared by content. Of larger ones, the size and time count.
const maxSettingBytes = 1 << 20

var (
	// connection matches the variables that tell any program how to reach a server.
	connection = lazy.Regexp(`(?i)^((http|https|all|no)_proxy|ssl_cert_(file|dir)|(requests|curl)_ca_bundle|node_extra_ca_certs)$`)
	installer  = lazy.Regexp(`(?i)^((uv|pip|conda|mamba|npm_config|cargo_registries|renv_config)_.*|` +
		`(conda|mamba)rc|go(no)?(proxy|sumdb)|goprivate|cc|cxx|fc|(c|cxx|cpp|f|ld|rust)flags|cmake_args|pkg_config_path)$`)
	// private matches the exceptions: caches that namespaces would share, the agent's own environment, and credentials for publishing.
	private = lazy.Regexp(`(?i)cache|pkgs_dirs|prefix|_default_env|_shlvl|_publish_`)
	// incidental matches the settings that choose no package, and what activating an environment sets.
	incidental = lazy.Regexp(`(?i)_(offline|timeout|retries|concurrent|proxy|cert|tls|ssl|username|keyring|progress|quiet|verbose|color|` +
		`downloads|link_mode|compile_bytecode|version_check|root|tool|internal|run_recursion|project_environment|` +
		`exe$|prompt|backup|stacked|envs_)`)
	installerPaths = lazy.Regexp(`(?i)(constraint|override|exclude|requirement|find_links|config_file|(conda|mamba)rc)$`)
	packageFile    = lazy.Regexp(`\.(whl|tar\.gz|zip)$`)
	urlCredentials = lazy.Regexp(`://[^/\s]*@`)
)

// Patterns for the configuration files of installers in a directory.
var (
	condaConfigs = []string{".condarc", "condarc", "condarc.d/*.y*ml"}
	mambaConfigs = []string{".mambarc", "mambarc", "mambarc.d/*.y*ml"}
	rootConfigs  = slices.Concat(condaConfigs, []string{".mambarc"})
	xdgConfigs   = slices.Concat([]string{"uv/uv.toml", "uv/.python-version", "pip/pip.conf"},
		inDir("conda", condaConfigs), inDir("mamba", mambaConfigs))
)

// userConfigs has those patterns by the variable that names their directory.
var userConfigs = map[string][]string{
	"XDG_CONFIG_HOME":   xdgConfigs,
	"MAMBA_ROOT_PREFIX": rootConfigs,
	"HOME": slices.Concat([]string{".pip/pip.conf", ".condarc", ".mambarc"}, inDir(".config", xdgConfigs),
		inDir(".conda", condaConfigs), inDir(".mamba", mambaConfigs),
		inDir("micromamba", rootConfigs), inDir(".local/share/mamba", rootConfigs)),
}

func inDir(dir string, patterns []string) (joined []string) {
	for _, pattern := range patterns {
		joined = append(joined, dir+"/"+pattern)
	}
	return joined
}

// findConfigs returns the configuration files that exist in the directory that a variable names.
func findConfigs(name, dir string) (paths []string) {
	if !filepath.IsAbs(dir) {
		return nil
	}
	for _, pattern := range userConfigs[name] {
		files, _ := fs.Glob(os.DirFS(dir), pattern) // the patterns are valid
		for _, file := range files {
			paths = append(paths, filepath.Join(dir, file))
		}
	}
	return paths
}

// IsForInstallers reports whether the setup of a task gets a variable.
func IsForInstallers(name string) bool {
	return connection().MatchString(name) || installer().MatchString(name) && !private().MatchString(name)
}

// InstallerPaths returns the files and directories that an installer reads because of a variable. Some may be URLs.
func InstallerPaths(name, value string) []string {
	if !installerPaths().MatchString(name) {
		return nil
	}
	if _, err := os.Stat(value); err == nil {
		return []string{value}
	}
	return strings.FieldsFunc(value, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
}

// InstallerSettings returns a digest of each variable that may change which packages a setup installs. It covers the files that the
// variable names by an absolute path, and no credentials. The user's configuration files of installers are included, under their paths.
func InstallerSettings(environ []string) map[string]string {
	digests := map[string]string{}
	for _, assignment := range environ {
		name, value, _ := strings.Cut(assignment, "=")
		for _, path := range findConfigs(name, value) {
			digests[path] = fmt.Sprintf("%x", sha256.Sum256(urlCredentials().ReplaceAll(appendFile(nil, path), []byte("://"))))
		}
		if !IsForInstallers(name) || connection().MatchString(name) || incidental().MatchString(name) ||
			installerCredential().MatchString(name) {
			continue
		}
		facts := []byte(urlCredentials().ReplaceAllString(value, "://"))
		for _, path := range InstallerPaths(name, value) {
			path = strings.TrimPrefix(path, "file://")
			if filepath.IsAbs(path) {
				facts = appendFile(append(facts, 0), path)
			}
		}
		digests[name] = fmt.Sprintf("%x", sha256.Sum256(facts))
	}
	return digests
}

// appendFile appends what identifies a file, or the packages in a directory. The installer reports what cannot be read.
func appendFile(facts []byte, path string) []byte {
	switch info, err := os.Stat(path); {
	case err != nil:
	case info.IsDir():
		entries, _ := os.ReadDir(path)
		for _, e := range entries {
			if info, err := os.Stat(filepath.Join(path, e.Name())); err == nil && packageFile().MatchString(e.Name()) {
				facts = fmt.Appendln(facts, e.Name(), info.Size(), info.ModTime().UnixNano())
			}
		}
	case info.Size() > maxSettingBytes:
		facts = fmt.Appendln(facts, info.Size(), info.ModTime().UnixNano())
	case info.Mode().IsRegular():
		content, _ := os.ReadFile(path)
		facts = append(facts, content...)
	}
	return facts
}
