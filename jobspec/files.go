package jobspec

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/dustin/go-humanize"

	"github.com/sheaf-run/agent/sheaf"
)

// Limits on the files that are embedded in a job.
const (
	// MaxFileBytes is the maximum size of all files of a job. In base64 they leave space for the rest within MaxJob.
	MaxFileBytes = 512 << 10
	// MaxFiles is the maximum number of files of a task: each is a mount in every execution.
	MaxFiles = 1000
	// maxFilePath is the maximum length of a file's path.
	maxFilePath = 1024
	// maxFileName is the kernel's limit.
	maxFileName = 255
)

// file reads a file block. Without content, the caller of [Parse] has to read the file.
func (b *block) file() sheaf.JobFile {
	f := sheaf.JobFile{Path: b.label}
	b.positions[b.field("path")] = b.positions[b.field("name")]
	b.boolArg("template", &f.Template)
	b.content(&f)
	if s, ok := b.rawStringArg("base64"); ok {
		data, err := base64.StdEncoding.DecodeString(s)
		switch {
		case f.Data != nil:
			b.reportArg("base64", "there are both content and base64", "", "keep one of them")
		case err != nil:
			b.reportArg("base64", "base64 cannot be decoded: "+err.Error(), "", "make it with base64 -w0 FILE")
		}
		f.Data = append([]byte{}, data...)
	}
	b.boolArg("executable", &f.Executable)
	b.stringArg("source", &f.Source)
	b.stringArg("sha256", &f.SHA256)
	if s, ok := b.rawStringArg("modified"); ok && f.Modified.UnmarshalText([]byte(s)) != nil {
		b.reportArg("modified", fmt.Sprintf("modified is %s, not a time", quoted(s)), "", `write it as in "2024-05-01T12:00:00Z"`)
	}
	b.reportUnknown()
	return f
}

// content reads the text of a file, which may refer to values of a start.
func (b *block) content(f *sheaf.JobFile) {
	if a := b.body.Attributes["content"]; a != nil && refersToStart(a.Expr) {
		if s, ok := b.decodeStartTemplate(b.field("content"), b.expr("content")); ok {
			f.Data, f.Template = []byte(s), true
		}
		return
	}
	if s, ok := b.rawStringArg("content"); ok {
		if f.Template {
			s = sheaf.EscapeStart(s)
		}
		f.Data = []byte(s)
	}
}

// rawStringArg reads a string, which may be empty.
func (b *block) rawStringArg(name string) (string, bool) {
	v, ok := b.stringValue(name)
	if !ok {
		return "", false
	}
	s, ok := asString(v)
	if !ok {
		b.reportArg(name, fmt.Sprintf("%s is %s, not a string", name, describeType(v)), "", `write a string in quotes: `+name+` = "…"`)
	}
	return s, ok
}

func (c *checker) files(field string, files []sheaf.JobFile) {
	if len(files) > MaxFiles {
		c.fail(field, fmt.Sprintf("the task has %s files", humanize.Comma(int64(len(files)))), humanize.Comma(MaxFiles),
			"pack them into an archive, or make their directory an input")
		return
	}
	seen := map[string]bool{}
	for i, f := range files {
		path := fmt.Sprintf("%s[%d]", field, i)
		c.filePath(path+".path", f.Path)
		if seen[f.Path] {
			c.fail(path+".path", fmt.Sprintf("there are two files %s", quoted(f.Path)), "", "leave one of them out")
		}
		seen[f.Path] = true
		if _, _, ok := sheaf.CutUpload(f.Source); f.Source+f.SHA256 != "" &&
			(!ok || !sheaf.IsSHA256(f.SHA256) || f.Data != nil || f.Template) {
			c.fail(path+".source", fmt.Sprintf("file %s needs either content, or the URL of an upload and a sha256", quoted(f.Path)), "",
				"leave out source and sha256: agent job run uploads large files")
		}
		if f.Data == nil && f.Source == "" && !c.allowUnreadFiles {
			c.fail(path+".data", fmt.Sprintf("file %s has no data", quoted(f.Path)), "", "send its content in base64")
		}
	}
	for i, f := range files {
		for dir := path.Dir(f.Path); dir != "." && dir != "/"; dir = path.Dir(dir) {
			if seen[dir] {
				c.fail(fmt.Sprintf("%s[%d].path", field, i), fmt.Sprintf("file %s needs a directory where the file %s is",
					quoted(f.Path), quoted(dir)), "", "rename one of them")
				break
			}
		}
	}
	for _, f := range files {
		c.fileSizes = append(c.fileSizes, FileSize{f.Path, int64(len(f.Data))})
	}
	if err := CheckFileSizes(c.fileSizes); err != nil && len(files) > 0 {
		c.errs = append(c.errs, withField(field, err))
	}
}

func (c *checker) filePath(field, p string) {
	switch {
	case p == "" || p == ".":
		c.fail(field, "the file has no name", "", `write file "NAME" { }`)
	case path.IsAbs(p):
		c.fail(field, fmt.Sprintf("path %s of a file is absolute", quoted(p)), "",
			"write where the task finds it, relative to its working directory")
	case hasDotDot(p):
		c.fail(field, fmt.Sprintf("path %s of a file contains ..", quoted(p)), "",
			"write a path in the working directory; agent job run -file also takes files from elsewhere")
	case path.Clean(p) != p:
		c.fail(field, fmt.Sprintf("path %s of a file is not in its shortest form", quoted(p)), "", "write "+quoted(path.Clean(p)))
	case strings.IndexByte(p, 0) >= 0 || !utf8.ValidString(p):
		c.fail(field, fmt.Sprintf("path %s of a file is not text", quoted(p)), "", "give it another name")
	case len(p) > maxFilePath:
		c.fail(field, fmt.Sprintf("the path of a file is %d bytes long", len(p)), fmt.Sprintf("%d bytes", maxFilePath), "shorten it")
	case slices.ContainsFunc(strings.Split(p, "/"), func(name string) bool { return len(name) > maxFileName }):
		c.fail(field, fmt.Sprintf("a name in the path %s is too long", quoted(p)), fmt.Sprintf("%d bytes", maxFileName), "shorten it")
	}
}

// FileSize is the size of a file that is embedded in a job.
type FileSize struct {
	Path  string
	Bytes int64
}

// CheckFileSizes returns an error that names the largest files if they have more than [MaxFileBytes] together.
func CheckFileSizes(files []FileSize) error { return checkFileSizes(files, MaxFileBytes) }

func checkFileSizes(files []FileSize, limit int64) error {
	total := int64(0)
	for _, f := range files {
		total += f.Bytes
	}
	if total <= limit {
		return nil
	}
	const named = 3
	sorted := slices.SortedStableFunc(slices.Values(files), func(a, b FileSize) int { return cmp.Compare(b.Bytes, a.Bytes) })
	var largest []string
	for _, f := range sorted[:min(named, len(sorted))] {
		largest = append(largest, fmt.Sprintf("%s with %s", quoted(f.Path), humanize.Comma(f.Bytes)))
	}
	return sheaf.Invalid.Errorf("the files that travel with the job have %s bytes, the largest of them %s",
		humanize.Comma(total), strings.Join(largest, ", ")).WithLimit(humanize.Comma(limit) + " bytes in all").
		WithHint("make large files an input, as in -upload -input ./data:/in")
}

// outputPath checks the path of an output after the others.
func (c *checker) outputPath(path, p string, others []sheaf.Output) {
	if p != sheaf.WorkingDir {
		c.mountPath(path, "path", p, "/output")
	} else if i := slices.IndexFunc(others, func(o sheaf.Output) bool { return o.Path == p }); i >= 0 {
		c.fail(path, fmt.Sprintf("output %s is the working directory, too", quoted(others[i].Name)), "", "leave one of them out")
	}
}

// maxReadableFileBytes limits the text that Write leaves readable. The rest is written in base64, which [checkComplexity] does not count.
const maxReadableFileBytes = 64 << 10

func (w *writer) files(files []sheaf.JobFile) {
	readable := maxReadableFileBytes
	for _, f := range files {
		w.open("file", f.Path)
		switch {
		case f.Data == nil:
		case len(f.Data) > readable || !utf8.Valid(f.Data) || bytes.IndexByte(f.Data, 0) >= 0:
			w.arg("base64", `"`+base64.StdEncoding.EncodeToString(f.Data)+`"`)
		default:
			readable -= len(f.Data)
			text := string(f.Data)
			if f.Template {
				w.arg("content", quoteStartHeredoc(text))
				_, name, _ := sheaf.CutStartReference(text)
				f.Template = name == "" // implied by the reference
				break
			}
			w.arg("content", quoteHeredoc(text))
		}
		w.boolArg("template", f.Template, false)
		w.boolArg("executable", f.Executable, false)
		w.stringArg("source", f.Source, "")
		w.stringArg("sha256", f.SHA256, "")
		if !f.Modified.IsZero() {
			w.stringArg("modified", f.Modified.Format(time.RFC3339Nano), "")
		}
		w.close()
	}
}

// heredocDelimiter ends a heredoc.
const heredocDelimiter = "EOT"

// quoteHeredoc returns text as HCL: several plain lines as a heredoc.
func quoteHeredoc(s string) string {
	plain := func(r rune) bool { return r == '\n' || r == '\t' || unicode.IsPrint(r) }
	if !strings.HasSuffix(s, "\n") || strings.Count(s, "\n") < 2 || strings.Contains(s, heredocDelimiter) ||
		strings.ContainsFunc(s, func(r rune) bool { return !plain(r) }) {
		return quote(s)
	}
	return "<<" + heredocDelimiter + "\n" + escapeHeredoc(s) + heredocDelimiter
}

// escapeHeredoc escapes text for a heredoc.
func escapeHeredoc(s string) string { return strings.NewReplacer("${", "$${", "%{", "%%{").Replace(s) }

// quoteStartHeredoc is like quoteHeredoc, for a string that may refer to values of a start.
func quoteStartHeredoc(s string) string {
	return quoteLines(s, quoteStartTemplate, sheaf.CutStartReference)
}

// quoteLines writes a template of several lines as a heredoc, and another with quoteLine. cut finds its first reference.
func quoteLines(s string, quoteLine func(string) string, cut func(string) (plain, name, rest string)) string {
	var text, body strings.Builder
	for rest := s; ; {
		plain, name, after := cut(rest)
		text.WriteString(plain)
		body.WriteString(escapeHeredoc(plain))
		if name == "" {
			break
		}
		body.WriteString("${" + hclReference(name) + "}")
		text.WriteString("value")
		rest = after
	}
	if !strings.HasPrefix(quoteHeredoc(text.String()), "<<") {
		return quoteLine(s)
	}
	return "<<" + heredocDelimiter + "\n" + body.String() + heredocDelimiter
}

// base64LiteralBytes returns the length of long base64 literals in a source. They cost the evaluation nothing.
func base64LiteralBytes(src []byte) (n int) {
	const long = 1 << 10
	for start, i := 0, 0; i <= len(src); i++ {
		if i < len(src) && isBase64(src[i]) {
			continue
		}
		if i-start >= long && start > 0 && src[start-1] == '"' && i < len(src) && src[i] == '"' {
			n += i - start
		}
		start = i + 1
	}
	return n
}

func isBase64(c byte) bool {
	return c|0x20 >= 'a' && c|0x20 <= 'z' || c >= '0' && c <= '9' || c == '+' || c == '/' || c == '='
}

// expandHome replaces ~ at the beginning of a path with the user's home directory.
func expandHome(p, home string) string {
	if rest, ok := strings.CutPrefix(p, "~"); ok && home != "" && (rest == "" || rest[0] == '/') {
		return filepath.ToSlash(home) + rest
	}
	return p
}
