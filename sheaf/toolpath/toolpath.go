// Package toolpath is the table of the paths that belong to tools and to the system, and not to the user's work: caches, environments,
// version control and credentials. Each feature that leaves out such paths has a column, because a mistake costs each something else.
package toolpath

import (
	"math/bits"
	"slices"

	"github.com/sheaf-run/agent/sheaf/workdir"
)

// Use is a column of the table.
type Use uint32

// The columns with exact names.
const (
	// Unsent directories travel neither with a project nor with -via.
	Unsent Use = 1 << iota
	// Cache directories are never an output of a workspace either.
	Cache
	// Unstamped directories do not count in an item. Another name here would change the stamps of finished items.
	Unstamped
	// NoScripts directories are not searched for the scripts that tasks without a trace depend on.
	NoScripts
	// VersionControl directories are not sent with a jobspec.
	VersionControl
	// EnvironmentMarker is an entry that makes its directory a virtualenv or a conda environment.
	EnvironmentMarker
	// CacheMarker is an entry that makes its directory a cache.
	CacheMarker

	// The other columns say what a trace ignores.

	// Machine directories never count.
	Machine
	// System directories do not count, except for the programs that tasks execute and the files that they read.
	System
	// MachineState is for the system files that do not count even if tasks read them. They change although no program was upgraded.
	MachineState
	// Exception directories count, although they are below one of the above.
	Exception
	// Credential paths are below the home.
	Credential
	// Anywhere is for names in any directory. In this and the next two columns, a * stands for any characters.
	Anywhere
	// CacheDir is for names of directories. The programs that tasks execute in them count, and the files that they read.
	CacheDir
	// Temporary is for names in a temporary directory.
	Temporary
	// Noise is for what editors, the Finder and NFS create when you merely open something, as patterns of path.Match. Listings omit it.
	Noise
	// Unlisted is for other patterns that only listings omit.
	Unlisted
)

var table = []struct {
	uses  Use
	names []string
}{
	{Unsent | VersionControl, []string{".git", ".hg", ".svn", ".jj"}},
	{Unsent, []string{".bzr", ".cache"}}, // people keep files of their own in .cache
	{Unsent | NoScripts, []string{"node_modules"}},
	{NoScripts, []string{"site-packages"}},
	{Unsent | Cache | Unstamped | NoScripts, []string{"__pycache__"}},
	{Unsent | Cache | Unstamped, []string{".pytest_cache", ".mypy_cache", ".ruff_cache"}},
	{Unsent | Cache | Unlisted, []string{".ipynb_checkpoints"}},
	{EnvironmentMarker, []string{"pyvenv.cfg", "conda-meta"}},
	{CacheMarker, []string{"CACHEDIR.TAG"}},
	{Machine, []string{"/proc", "/sys", "/dev", "/run"}},
	{System, []string{"/usr", "/bin", "/sbin", "/etc", "/lib", "/lib32", "/lib64", "/libx32", "/var/cache"}},
	{MachineState, []string{
		"/var/cache", "/usr/lib/locale", "/usr/share/locale", "/usr/share/locale-langpack", "/etc/locale.alias",
		"/etc/ld.so.cache", "/etc/ld.so.conf", "/etc/ld.so.conf.d", "/etc/ld.so.preload",
		"/etc/passwd", "/etc/group", "/etc/shadow", "/etc/subuid", "/etc/subgid", "/etc/nsswitch.conf",
		"/etc/hosts", "/etc/hostname", "/etc/host.conf", "/etc/gai.conf", "/etc/resolv.conf", "/etc/machine-id", "/etc/mtab",
		"/etc/ssl", "/etc/pki", "/etc/ca-certificates", "/usr/lib/ssl", "/usr/share/ca-certificates", "/etc/ssh", "/etc/krb5.keytab",
	}},
	{Exception, []string{"/usr/local", "/run/media", "/dev/shm"}},
	{Credential, []string{
		".ssh", ".aws", ".netrc", ".config/gcloud", ".kube", ".pgpass", ".my.cnf", ".git-credentials", ".docker/config.json",
		".cache/huggingface/token", ".cache/huggingface/stored_tokens",
	}},
	{Anywhere, []string{"__pycache__*", "krb5cc_*", workdir.ReservedPrefix + "*"}},
	{CacheDir, []string{".*cache"}},
	{Temporary, []string{"hsperfdata_*", "pytest-of-*", "node-compile-cache"}},
	{Noise, []string{".*.sw[a-px]", "#*#", ".#*", ".~lock.*#", "~$*", ".*.kate-swp", ".DS_Store", ".nfs[0-9a-f][0-9a-f]*"}},
	{Unlisted, []string{"*~", ".nfs*"}},
}

// columns has the names of each column, by the position of its bit. The tracer reads them for each path.
var columns = func() (columns [32][]string) {
	for _, row := range table {
		for bit := range columns {
			if row.uses>>bit&1 != 0 {
				columns[bit] = append(columns[bit], row.names...)
			}
		}
	}
	return columns
}()

// Names returns the entries of the column. The caller must not change them.
func (u Use) Names() []string { return columns[bits.TrailingZeros32(uint32(u))] }

// Has reports whether the column has exactly this name.
func (u Use) Has(name string) bool { return slices.Contains(u.Names(), name) }
