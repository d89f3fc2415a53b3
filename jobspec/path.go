package jobspec

import (
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/sheaf-run/agent/internal/hostpath"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/schemes"
)

// cleanPath returns p without redundant parts ("//", "/./", a slash at the end). It does not change relative paths and
// paths with "..", so that the rules can report them.
func cleanPath(p string) string {
	if !strings.HasPrefix(p, "/") || hasDotDot(p) {
		return p
	}
	return path.Clean(p)
}

// hasDotDot reports whether a segment is "..".
func hasDotDot(p string) bool { return slices.Contains(strings.Split(p, "/"), "..") }

// mountPath checks the path at which the task sees a directory.
func (c *checker) mountPath(field, name, p, example string) bool {
	switch {
	case p == "":
		c.fail(field, name+" is missing", "", fmt.Sprintf(`write %s = "%s"`, name, example))
	case !strings.HasPrefix(p, "/"):
		c.fail(field, fmt.Sprintf("%s %s is not absolute", name, quoted(p)), "", fmt.Sprintf(`begin it with /, as in "%s"`, example))
	case hasDotDot(p):
		c.fail(field, fmt.Sprintf("%s %s contains ..", name, quoted(p)), "", "write the path that it leads to")
	case strings.IndexFunc(p, func(r rune) bool { return r < 0x20 || r == 0x7f }) >= 0:
		c.fail(field, fmt.Sprintf("%s %s contains a control character", name, quoted(p)), "", "leave it out")
	case p != path.Clean(p):
		c.fail(field, fmt.Sprintf("%s %s is not in its shortest form", name, quoted(p)), "", "write "+quoted(path.Clean(p)))
	case len(p) > maxPath:
		c.fail(field, fmt.Sprintf("%s is %d bytes long", name, len(p)), fmt.Sprintf("%d bytes", maxPath), "shorten it")
	case sheaf.IsSystemDir(p):
		c.fail(field, fmt.Sprintf("%s %s is a system directory", name, quoted(p)), "",
			fmt.Sprintf(`use a separate directory, as in "%s"`, example))
	default:
		return true
	}
	return false
}

// maxPath leaves space for file names below the path within the kernel's limit of 4096 bytes.
const maxPath = 1024

// isMountPath reports whether a task can see a directory at a path.
func isMountPath(p string) bool { return (&checker{}).mountPath("", "", p, "") }

// isLibraryMount reports whether a path is a valid mount only because the job's task is a module.
func isLibraryMount(j *sheaf.Job, p string) bool {
	return j.Task.IsLibraryPath(p) && isMountPath("/x"+p)
}

// mountPoint is a path at which the task sees a directory.
type mountPoint struct{ field, owner, path string }

// overlap checks that no mount, output or secrets directory is at or below another one.
func (c *checker) overlap(job *sheaf.Job) {
	var mounts []mountPoint
	add := func(p mountPoint) {
		if isMountPath(p.path) || isLibraryMount(job, p.path) { // other errors are reported separately
			mounts = append(mounts, p)
		}
	}
	mounted := job.MountedInputs()
	for i, in := range job.Inputs {
		if slices.Contains(mounted, in) {
			add(mountPoint{fmt.Sprintf("inputs[%d].mount", i), "input " + quoted(in.Name), in.Mount})
		}
	}
	for i, out := range job.Outputs {
		add(mountPoint{fmt.Sprintf("outputs[%d].path", i), "output " + quoted(out.Name), out.Path})
	}
	for _, p := range secretMountPoints("task.secrets", job.Task.Secrets) {
		add(p)
	}
	for i, b := range mounts {
		for _, a := range mounts[:i] {
			if sheaf.PathWithin(a.path, b.path) || sheaf.PathWithin(b.path, a.path) {
				c.fail(b.field, fmt.Sprintf("%s of %s overlaps %s of %s", quoted(b.path), b.owner, quoted(a.path), a.owner), "",
					"give each a directory of its own, none within another")
			}
		}
	}
}

func schemeNames() []string {
	var names []string
	for _, s := range schemes.All {
		names = append(names, s.Name+"://")
	}
	return names
}

// scheme returns the part before "://", or "".
func scheme(s string) string {
	head, _, ok := strings.Cut(s, "://")
	if !ok || strings.ContainsAny(head, "/ ") {
		return ""
	}
	return strings.ToLower(head)
}

// fileURL checks the URL of a file for a driver.
func (c *checker) fileURL(field, name, s string) {
	if kind := scheme(s); kind == "job" {
		c.fail(field, fmt.Sprintf("%s %s is the result of a job", name, quoted(s)), "",
			"publish the file, and name it by file://, https://, s3://, ipfs:// or car://")
		return
	}
	c.locationURL(field, name, s)
}

// locationURL checks the URL of a source or module.
func (c *checker) locationURL(field, name, s string) {
	if s == "" {
		c.fail(field, name+" is missing", "", fmt.Sprintf(`write %s = "file:///data/photos"`, name))
		return
	}
	kind := scheme(s)
	known := schemes.Lookup(kind)
	switch foreign, isForeign := schemes.LookupForeign(s); {
	case kind == "":
		c.fail(field, fmt.Sprintf("%s %s is not a URL", name, quoted(s)), "", "write file:// and the absolute path")
	case isForeign:
		c.fail(field, fmt.Sprintf("%s %s %s", name, quoted(s), foreign.Problem), "", foreign.Hint)
	case known.Name == "":
		c.fail(field, fmt.Sprintf("%s %s is of an unknown kind", name, quoted(s)), "", "known: "+strings.Join(schemeNames(), ", "))
	case strings.IndexFunc(s, func(r rune) bool { return r < 0x20 || r == 0x7f }) >= 0:
		c.fail(field, fmt.Sprintf("%s %s contains a control character", name, quoted(s)), "", "write it as %XX, or leave it out")
	case len(s) > maxURL:
		c.fail(field, fmt.Sprintf("%s is %d bytes long", name, len(s)), fmt.Sprintf("%d bytes", maxURL), "shorten it")
	default:
		u, err := url.Parse(s)
		onClients := known.Root == schemes.Directory
		switch {
		case err != nil:
			c.fail(field, fmt.Sprintf("%s %s is not a valid URL", name, quoted(s)), "", "write % as %25, as in "+known.Example)
		case u.User != nil:
			c.fail(field, name+" contains a user or password", "", "credentials belong in the clients' configuration")
		case kind == "job":
			producer, output, ok := sheaf.CutResult(s)
			if !ok || sheaf.CheckName("job", producer) != nil || sheaf.CheckName("output", output) != nil {
				c.fail(field, fmt.Sprintf("%s %s names no output of a job", name, quoted(s)), "",
					"write it as in "+known.Example+"; the glob selects files below it")
			}
		case kind == "upload":
			if _, _, ok := sheaf.CutUpload(s); !ok {
				c.fail(field, fmt.Sprintf("%s %s names no upload", name, quoted(s)), "",
					"write the URL that `agent input upload` prints; the glob selects files below it")
			}
		case onClients && u.Host != "" && u.Host != "localhost":
			c.fail(field, fmt.Sprintf("%s %s names a host", name, quoted(s)), "",
				"write three slashes and an absolute path, as in "+known.Example)
		case onClients && (u.RawQuery != "" || kind == "file" && u.Fragment != "" || u.ForceQuery):
			c.fail(field, fmt.Sprintf("%s %s contains a ? or #", name, quoted(s)), "", "write ? as %3F and # as %23")
		case onClients && (!strings.HasPrefix(u.Path, "/") || hasDotDot(u.Path)):
			c.fail(field, fmt.Sprintf("%s %s is not an absolute path without ..", name, quoted(s)), "", "write it as in "+known.Example)
		case onClients && strings.IndexByte(u.Path, 0) >= 0:
			c.fail(field, fmt.Sprintf("%s %s contains a NUL", name, quoted(s)), "", "leave it out")
		case !onClients && u.Host == "":
			c.fail(field, fmt.Sprintf("%s %s is incomplete", name, quoted(s)), "", "write it as in "+known.Example)
		}
	}
}

// maxURL is the limit of browsers and proxies.
const maxURL = 2048

// resolve converts the paths in a jobspec to URLs. With local, the inputs are those of this machine, as uploads are.
func (d *decoder) resolve(job *sheaf.Job, local bool) {
	for i := range job.Inputs {
		source, restore := &job.Inputs[i].Source, func(s string) string { return s }
		if job.Templated {
			*source, restore = sheaf.ShieldReferences(*source)
		}
		isOwn := job.Inputs[i].Upload || local && !strings.HasPrefix(*source, "/")
		if isOwn && scheme(*source) == "" && *source != "" {
			*source = WindowsPath(d.dir, expandHome(*source, d.home))
		}
		d.resolveURL(fmt.Sprintf("inputs[%d].source", i), source)
		*source = restore(*source)
	}
	d.resolveConfig("task.config", &job.Task)
	if job.Reduce != nil {
		d.resolveConfig("reduce.task.config", &job.Reduce.Task)
	}
}

func (d *decoder) resolveConfig(field string, task *sheaf.Task) {
	for _, a := range d.schemas[task.Driver].Attributes {
		s, ok := task.Config[a.Name].(string)
		if !ok || s == "" || !a.URL && a.Name != "image" {
			continue
		}
		if a.Name == "image" && task.IsContainer() {
			s = sheaf.TrimImageScheme(s)
			task.Config[a.Name] = s
		}
		// Use the literal path, because a URL escapes braces. A path with a reference that differs between partitions
		// has no literal form.
		s, restore := sheaf.ShieldTemplate(s)
		if archive, p, ok := sheaf.CutArchive(s); ok {
			if scheme(p) == "" && d.makeAbsolute(field+"."+a.Name, &p) {
				task.Config[a.Name] = restore(archive + p)
			}
			continue
		}
		if a.URL && !isImage(a, s) {
			d.resolveURL(field+"."+a.Name, &s)
			task.Config[a.Name] = restore(s)
		}
	}
}

// resolveURL converts a path to a file:// URL, and cleans a file:// URL.
func (d *decoder) resolveURL(field string, s *string) {
	switch kind := scheme(*s); {
	case *s == "" || d.hasError(field):
	case kind == "":
		if d.makeAbsolute(field, s) {
			*s = sheaf.FileURL(*s)
		}
	case kind == "file":
		if u, err := url.Parse(*s); err == nil && (u.Host == "" || u.Host == "localhost") && u.RawQuery == "" && u.Fragment == "" &&
			!u.ForceQuery && u.User == nil && strings.HasPrefix(u.Path, "/") && !hasDotDot(u.Path) {
			*s = sheaf.FileURL(path.Clean(u.Path))
		}
	}
}

// makeAbsolute resolves a relative path against the jobspec's directory.
func (d *decoder) makeAbsolute(field string, p *string) bool {
	*p = expandHome(*p, d.home)
	if !strings.HasPrefix(*p, "/") {
		msg, hint := "", "add upload = true to the input, or write a path that the clients can read, such as /srv/data"
		switch onWindows := d.dir != "" && !strings.HasPrefix(d.dir, "/"); {
		case isWindowsPath(*p, onWindows):
			msg = fmt.Sprintf("path %s is on Windows, but clients run on Linux", quoted(*p))
		case onWindows:
			msg = fmt.Sprintf("path %s is relative to %s on this machine, but clients run on Linux", quoted(*p), d.dir)
		case d.dir == "":
			msg, hint = fmt.Sprintf("path %s is relative, but there is no base directory", quoted(*p)), "write an absolute path"
		default:
			*p = path.Clean(hostpath.Resolve(d.dir + "/" + *p))
			return true
		}
		rng, _ := d.locate(field)
		d.report(rng, sheaf.Invalid.New(msg).WithField(field).WithHint(hint))
		return false
	}
	if d.dir != "" { // a server does not reveal its links
		*p = hostpath.Resolve(*p)
	}
	*p = path.Clean(*p)
	return true
}

// WindowsPath returns a path on Windows, relative to dir, in the form that file URLs have: /C:/data, or /UNC/host/share. If dir is
// not on Windows, it returns p.
func WindowsPath(dir, p string) string {
	if dir == "" || strings.HasPrefix(dir, "/") {
		return p
	}
	if !isWindowsPath(p, true) {
		p = dir + "/" + p
	}
	p = strings.ReplaceAll(p, `\`, "/")
	if share, ok := strings.CutPrefix(p, "//"); ok {
		return "/UNC/" + share
	}
	return "/" + p
}

// isWindowsPath reports whether a path begins with a drive or a network share. Elsewhere, C:/ may be a directory.
func isWindowsPath(p string, onWindows bool) bool {
	return strings.HasPrefix(p, `\\`) || len(p) > 2 && p[1] == ':' && (p[2] == '\\' || onWindows && p[2] == '/')
}
