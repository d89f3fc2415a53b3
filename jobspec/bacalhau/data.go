package bacalhau

import (
	"fmt"
	"net/url"
	"path"
	"regexp"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// inputs converts the task's mounts.
func (c *converter) inputs(v *yamlValue) {
	used := map[string]bool{}
	for i, s := range v.list() {
		url := c.source(s.get("Source"))
		name := sanitizeName(s.get("Alias").scalar(""))
		if name == "" || used[name] {
			name = "input"
			if i > 0 {
				name = fmt.Sprint("input", i+1)
			}
		}
		used[name] = true
		mount := s.get("Target")
		if !path.IsAbs(mount.scalar("")) {
			c.fail(mount, sheaf.Invalid, "write the absolute path that the task reads", "the input has no Target")
		}
		if file, isLocal := strings.CutPrefix(url, "file://"); isLocal { // only the nodes know whether it is a directory
			c.note(mount, "a mount is always a directory here: if the source is a single file, the task finds it at %s",
				path.Join(mount.scalar(""), path.Base(file)))
		}
		c.job.Inputs = append(c.job.Inputs, sheaf.Input{Name: name, Source: url, Mount: path.Clean(mount.scalar(""))})
		c.noteUnused(s)
	}
}

// source returns the URL of an input or module.
func (c *converter) source(v *yamlValue) string {
	p := v.get("Params")
	defer func() {
		c.noteUnused(p)
		c.noteUnused(v)
	}()
	kind := v.get("Type")
	switch name := kind.scalar(""); {
	case oneOf(name, "s3"):
		return c.bucket(p)
	case oneOf(name, "ipfs"):
		return "ipfs://" + p.get("CID").scalar("")
	case oneOf(name, "urlDownload", "url"):
		url := p.get("URL")
		s := url.scalar("")
		if rest, ok := strings.CutPrefix(s, "http://"); ok {
			c.note(url, "read over https here: the page's certificate vouches for it")
			s = "https://" + rest
		}
		return s
	case oneOf(name, "local", "localDirectory"):
		dir := p.get("SourcePath")
		if !path.IsAbs(dir.scalar("")) {
			c.fail(dir, sheaf.Invalid, "write the absolute path on the nodes", "%q is not an absolute path", dir.scalar(""))
		}
		if rw := p.get("ReadWrite"); oneOf(rw.scalar("false"), "true") {
			c.note(rw, "inputs are read-only here: write into an output")
		}
		c.note(dir, "the clients' configuration lists the directories that jobs may read: `client { file_root %q { } }`",
			path.Clean(dir.scalar("/")))
		return sheaf.FileURL(path.Clean(dir.scalar("/")))
	default:
		c.fail(kind, sheaf.Unsupported, "s3, ipfs, urlDownload and local can be converted", "the source is %q", name)
		return ""
	}
}

// bucket converts an S3 source. A wildcard at the end of its key becomes a glob.
func (c *converter) bucket(p *yamlValue) string {
	name, key := p.get("Bucket").scalar(""), p.get("Key").scalar("")
	if name == "" {
		c.fail(p.get("Bucket"), sheaf.Invalid, "name the bucket", "the s3 source has no Bucket")
	}
	c.noteBucketSettings(p, name)
	if v := p.get("ChecksumSHA256"); v.scalar("") != "" {
		c.note(v, "an object is read as it was listed when the run began, known by its ETag and size: left out")
	}
	if f := p.get("Filter"); f.scalar("") != "" {
		c.note(f, "objects are chosen by a glob, not by %q: write it into the split block", f.scalar(""))
	}
	if part := p.get("Partition"); !part.isEmpty() && !oneOf(part.get("Type").scalar("none"), "none", "") {
		if c.partitioning != nil {
			c.fail(part, sheaf.Unsupported, "partition one of the inputs", "two inputs are partitioned")
		}
		c.partitioning = part
	}
	if prefix, ok := strings.CutSuffix(key, "*"); ok && prefix != "" && !strings.HasSuffix(prefix, "/") {
		dir := ""
		if i := strings.LastIndexByte(prefix, '/'); i >= 0 {
			dir = prefix[:i+1]
		}
		c.namePrefix = prefix[len(dir):]
		c.glob = "/" + globQuote(c.namePrefix) + "*"
		c.note(p.get("Key"), "the wildcard became the glob %q: a folder that it matches goes to one partition as a whole", c.glob)
		key = dir
	}
	key = strings.TrimSuffix(key, "*")
	if v := p.get("VersionID"); v.scalar("") != "" {
		if key != "" && !strings.HasSuffix(key, "/") {
			return bucketURL(name, key) + "?versionId=" + v.scalar("")
		}
		c.note(v, "a version is one object's, and the Key is a prefix of some: left out")
	}
	return bucketURL(name, key)
}

// bucketURL returns the URL of the objects whose keys begin with key. It escapes %, ? and # in the key.
func bucketURL(bucket, key string) string {
	return (&url.URL{Scheme: "s3", Host: bucket, Path: "/" + key}).String()
}

// noteBucketSettings notes the settings of a bucket that belong in the configuration of the clients.
func (c *converter) noteBucketSettings(p *yamlValue, bucket string) {
	for _, x := range []string{"Endpoint", "Region"} {
		if v := p.get(x); v.scalar("") != "" {
			c.note(v, "set this in the configuration of the clients: `client { s3 %q { %s = %q } }`",
				bucket, strings.ToLower(x), v.scalar(""))
		}
	}
}

var globSpecial = lazy.Regexp(`[*?\[\]{}\\,]`)

func globQuote(s string) string { return globSpecial.ReplaceAllString(s, `\$0`) }

// group converts the rule that assigns objects to partitions by name. Bacalhau hashes the names into Count partitions;
// here each group is a partition.
func (c *converter) group(v *yamlValue) {
	s := c.job.Split
	kind := v.get("Type")
	noteGrouping := func() {
		c.note(kind, "each group is one partition here, however many there are; Count has no meaning then")
		s.Partitions, s.GroupRest = 0, "keep"
	}
	switch name := kind.scalar(""); {
	case oneOf(name, "object"):
		c.note(kind, "objects are spread in the order of their names, in parts of nearly equal bytes, instead of by a hash")
	case oneOf(name, "regex"):
		s.GroupBy = v.get("Pattern").scalar("")
		if re, err := regexp.Compile(s.GroupBy); err == nil && re.NumSubexp() == 0 {
			s.GroupBy = "(" + s.GroupBy + ")"
		}
		if c.namePrefix != "" { // the pattern applies to the part after the wildcard's prefix
			if rest, ok := strings.CutPrefix(s.GroupBy, "(^"); ok {
				s.GroupBy = c.anchor() + "(" + rest
			} else if rest, ok := strings.CutPrefix(s.GroupBy, "^"); ok {
				s.GroupBy = c.anchor() + rest
			} else {
				s.GroupBy = c.anchor() + "(?s:.*?)(?:" + s.GroupBy + ")"
			}
		} else if rest, ok := strings.CutPrefix(strings.TrimPrefix(s.GroupBy, "("), "^"); ok { // paths begin with a slash
			s.GroupBy = strings.TrimSuffix(s.GroupBy, "^"+rest) + "^/" + rest
		}
		noteGrouping()
	case oneOf(name, "substring"):
		from, to := c.integer(v.get("StartIndex"), 0), c.integer(v.get("EndIndex"), 0)
		if from < 0 || to <= from || to > 1000 {
			c.fail(v, sheaf.Invalid, "write 0 <= StartIndex < EndIndex", "the range of characters %d to %d is invalid", from, to)
			return
		}
		s.GroupBy = fmt.Sprintf("%s.{%d}(.{%d})", c.anchor(), from, to-from)
		noteGrouping()
	case oneOf(name, "date"):
		s.GroupBy = c.anchor() + "(" + dateExpression(v.get("DateFormat").scalar("2006-01-02")) + ")"
		noteGrouping()
	default:
		c.fail(kind, sheaf.Unsupported, "object, regex, substring and date can be converted", "the partitioning is %q", name)
	}
	c.noteUnused(v)
}

// anchor returns the expression for the part of a path that Bacalhau ignores when it groups: a Key that ends in the
// middle of a name, and the slash after it.
func (c *converter) anchor() string {
	if c.namePrefix == "" {
		return "^/"
	}
	return "^/" + regexp.QuoteMeta(c.namePrefix) + "/?"
}

var dateParts = lazy.Regexp(`2006|01|02|15|04|05|06`)

// dateExpression returns an expression that matches dates in one of Go's layouts.
func dateExpression(layout string) string {
	offset, out := 0, ""
	for _, m := range dateParts.FindAllStringIndex(layout, -1) {
		out += regexp.QuoteMeta(layout[offset:m[0]]) + fmt.Sprintf("[0-9]{%d}", m[1]-m[0])
		offset = m[1]
	}
	return out + regexp.QuoteMeta(layout[offset:])
}

// module returns the location of a WASM module: its own source, or the input that is mounted there.
func (c *converter) module(v *yamlValue) {
	switch {
	case v.scalar("") != "":
		for i, in := range c.job.Inputs {
			if v.scalar("") == in.Mount || v.scalar("") == in.Name {
				c.job.Task.Config["module"] = in.Source
				c.job.Inputs = append(c.job.Inputs[:i], c.job.Inputs[i+1:]...)
				return
			}
		}
		c.note(v, "is taken from the jobspec's folder: put the module there")
		c.job.Task.Config["module"] = path.Base(v.scalar(""))
	case v.get("Source").exists():
		c.job.Task.Config["module"] = c.source(v.get("Source"))
		v.get("Target")
		v.get("Alias")
		c.noteUnused(v)
	default:
		c.fail(v, sheaf.Invalid, "name it by a Source with Type and Params", "the module has no Source")
	}
}

func (c *converter) outputs(v *yamlValue) {
	for _, s := range v.list() {
		name, dir := s.get("Name"), s.get("Path")
		if !path.IsAbs(dir.scalar("")) {
			c.fail(dir, sheaf.Invalid, "write the absolute path that the task fills", "the result has no Path")
		}
		c.job.Outputs = append(c.job.Outputs, sheaf.Output{Name: c.validName(name), Path: path.Clean(dir.scalar("/"))})
		c.noteUnused(s)
	}
}

// defaultCARLocation is where results are published if the job file publishes to an IPFS node, because the file does not contain
// a location.
const defaultCARLocation = "car:///srv/results"

func (c *converter) publisher(v *yamlValue) {
	p := v.get("Params")
	switch name := v.get("Type").scalar(""); {
	case name == "":
	case oneOf(name, "local"), oneOf(name, "s3managed"):
		c.note(v, "results stay in the cluster anyway: `agent job results` fetches them")
		p.get("TTL")
	case oneOf(name, "ipfs", "s3") && len(c.job.Outputs) == 0:
		c.note(v, "there are no ResultPaths to publish: `agent job logs` has what the task printed")
		return
	case oneOf(name, "ipfs"):
		c.job.Publish = &sheaf.Publish{To: defaultCARLocation}
		c.note(v,
			"the merged result becomes a CAR file and has a CID, which `agent job status` shows; "+
				"`ipfs dag import FILE` takes it to a node. "+
				"%q is a directory of your choice, which a client's configuration allows: `client { file_root %q { writable = true } }`",
			defaultCARLocation, strings.TrimPrefix(defaultCARLocation, "car://"))
	case oneOf(name, "s3"):
		bucket, key := p.get("Bucket").scalar(""), p.get("Key")
		c.noteBucketSettings(p, bucket)
		c.job.Publish = &sheaf.Publish{To: bucketURL(bucket, c.prefix(key))}
		if e := p.get("Encoding"); !oneOf(e.scalar(""), "", "plain") {
			c.note(e, "results are published as files, not as one archive")
		}
		if z := p.get("Compress"); oneOf(z.scalar(""), "true") {
			c.note(z, "results are published as files, not as one archive")
		}
	default:
		c.note(v, "%q has no equivalent here and was left out", name)
	}
	c.noteUnused(p)
	c.noteUnused(v)
}

// prefix returns the key under which results are published, without the part that differs between executions.
func (c *converter) prefix(key *yamlValue) string {
	s := key.scalar("")
	if i := strings.IndexByte(s, '{'); i >= 0 {
		s = s[:strings.LastIndexByte(s[:i], '/')+1]
		c.note(key, "the template in %q is not filled in: the merged result is published to %q, with a manifest that names its run",
			key.scalar(""), s)
	}
	return s
}
