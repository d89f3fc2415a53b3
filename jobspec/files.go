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
	"unicode"
	"unicode/utf8"

	"github.com/sheaf-run/agent/sheaf"
)

// Limits on the files that travel with a job.
const (
	// MaxFileBytes is the maximum size of all files of a job. In base64 they leave room for the rest within MaxJob.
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
	b.at[b.field("path")] = b.at[b.field("name")]
	b.flag("template", &f.Template)
	b.content(&f)
	if s, ok := b.anyText("base64"); ok {
		data, err := base64.StdEncoding.DecodeString(s)
		switch {
		case f.Data != nil:
			b.wrong("base64", "there are both content and base64", "", "keep one of them")
		case err != nil:
			b.wrong("base64", "base64 cannot be decoded: "+err.Error(), "", "make it with base64 -w0 FILE")
		}
		f.Data = append([]byte{}, data...)
	}
	b.flag("executable", &f.Executable)
	b.end()
	return f
}

// content reads the text of a file, which may refer to values of a start.
func (b *block) content(f *sheaf.JobFile) {
	if a := b.body.Attributes["content"]; a != nil && refersToStart(a.Expr) {
		if s, ok := b.startTextOf(b.field("content"), b.expr("content")); ok {
			f.Data, f.Template = []byte(s), true
		}
		return
	}
	if s, ok := b.anyText("content"); ok {
		if f.Template {
			s = sheaf.EscapeStart(s)
		}
		f.Data = []byte(s)
	}
}

// anyText reads a string, which may be empty.
func (b *block) anyText(name string) (string, bool) {
	v, ok := b.textValue(name)
	if !ok {
		return "", false
	}
	s, ok := asString(v)
	if !ok {
		b.wrong(name, fmt.Sprintf("%s is %s, not a string", name, kindOf(v)), "", `write a string in quotes: `+name+` = "…"`)
	}
	return s, ok
}

func (c *checker) files(field string, files []sheaf.JobFile) {
	if len(files) > MaxFiles {
		c.bad(field, fmt.Sprintf("the task has %s files", grouped(int64(len(files)))), grouped(MaxFiles),
			"pack them into an archive, or make their directory an input")
		return
	}
	seen := map[string]bool{}
	for i, f := range files {
		at := fmt.Sprintf("%s[%d]", field, i)
		c.filePath(at+".path", f.Path)
		if seen[f.Path] {
			c.bad(at+".path", fmt.Sprintf("there are two files %s", quoted(f.Path)), "", "leave one of them out")
		}
		seen[f.Path] = true
		if f.Data == nil && !c.unread {
			c.bad(at+".data", fmt.Sprintf("file %s has no data", quoted(f.Path)), "", "send its content in base64")
		}
	}
	for i, f := range files {
		for dir := path.Dir(f.Path); dir != "." && dir != "/"; dir = path.Dir(dir) {
			if seen[dir] {
				c.bad(fmt.Sprintf("%s[%d].path", field, i), fmt.Sprintf("file %s needs a directory where the file %s is",
					quoted(f.Path), quoted(dir)), "", "give one of them another name")
				break
			}
		}
	}
	for _, f := range files {
		c.sent = append(c.sent, FileSize{f.Path, int64(len(f.Data))})
	}
	if err := CheckFileSizes(c.sent); err != nil && len(files) > 0 {
		c.found = append(c.found, placed(field, err))
	}
}

func (c *checker) filePath(at, p string) {
	switch {
	case p == "" || p == ".":
		c.bad(at, "the file has no name", "", `write file "NAME" { }`)
	case path.IsAbs(p):
		c.bad(at, fmt.Sprintf("path %s of a file is absolute", quoted(p)), "",
			"write where the task finds it, relative to its working directory")
	case climbs(p):
		c.bad(at, fmt.Sprintf("path %s of a file climbs with ..", quoted(p)), "",
			"write a path in the working directory; agent job run -file also takes files from elsewhere")
	case path.Clean(p) != p:
		c.bad(at, fmt.Sprintf("path %s of a file is not in its shortest form", quoted(p)), "", "write "+quoted(path.Clean(p)))
	case strings.IndexByte(p, 0) >= 0 || !utf8.ValidString(p):
		c.bad(at, fmt.Sprintf("path %s of a file is not text", quoted(p)), "", "give it another name")
	case len(p) > maxFilePath:
		c.bad(at, fmt.Sprintf("the path of a file is %d bytes long", len(p)), fmt.Sprintf("%d bytes", maxFilePath), "shorten it")
	case slices.ContainsFunc(strings.Split(p, "/"), func(name string) bool { return len(name) > maxFileName }):
		c.bad(at, fmt.Sprintf("a name in the path %s is too long", quoted(p)), fmt.Sprintf("%d bytes", maxFileName), "shorten it")
	}
}

// FileSize is the size of a file that travels with a job.
type FileSize struct {
	Path  string
	Bytes int64
}

// CheckFileSizes returns an error that names the largest files if they have more than [MaxFileBytes] together.
func CheckFileSizes(files []FileSize) error {
	total := int64(0)
	for _, f := range files {
		total += f.Bytes
	}
	if total <= MaxFileBytes {
		return nil
	}
	const named = 3
	sorted := slices.SortedStableFunc(slices.Values(files), func(a, b FileSize) int { return cmp.Compare(b.Bytes, a.Bytes) })
	var largest []string
	for _, f := range sorted[:min(named, len(sorted))] {
		largest = append(largest, fmt.Sprintf("%s with %s", quoted(f.Path), grouped(f.Bytes)))
	}
	return sheaf.Invalid.Errorf("the files that travel with the job have %s bytes, the largest of them %s",
		grouped(total), strings.Join(largest, ", ")).WithLimit(grouped(MaxFileBytes) + " bytes in all").
		WithHint("make large files an input, as in -input ./data:/in")
}

// outputPath checks the path of an output after the others.
func (c *checker) outputPath(at, p string, others []sheaf.Output) {
	if p != sheaf.WorkingDir {
		c.mountPath(at, "path", p, "/output")
	} else if i := slices.IndexFunc(others, func(o sheaf.Output) bool { return o.Path == p }); i >= 0 {
		c.bad(at, fmt.Sprintf("output %s is the working directory, too", quoted(others[i].Name)), "", "leave one of them out")
	}
}

// maxWritten limits the text that Write leaves readable. The rest is written in base64, which [measure] does not count.
const maxWritten = 64 << 10

func (w *writer) files(files []sheaf.JobFile) {
	readable := maxWritten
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
				w.arg("content", startDocument(text))
				_, name, _ := sheaf.CutStartReference(text)
				f.Template = name == "" // a reference says it
				break
			}
			w.arg("content", document(text))
		}
		w.flag("template", f.Template, false)
		w.flag("executable", f.Executable, false)
		w.close()
	}
}

// endOfText ends a heredoc.
const endOfText = "EOT"

// document returns text as HCL: several plain lines as a heredoc.
func document(s string) string {
	plain := func(r rune) bool { return r == '\n' || r == '\t' || unicode.IsPrint(r) }
	if !strings.HasSuffix(s, "\n") || strings.Count(s, "\n") < 2 || strings.Contains(s, endOfText) ||
		strings.ContainsFunc(s, func(r rune) bool { return !plain(r) }) {
		return quote(s)
	}
	return "<<" + endOfText + "\n" + inDocument(s) + endOfText
}

// inDocument escapes text for a heredoc.
func inDocument(s string) string { return strings.NewReplacer("${", "$${", "%{", "%%{").Replace(s) }

// startDocument is like document, for a text that may refer to values of a start.
func startDocument(s string) string {
	var text, body strings.Builder
	for rest := s; ; {
		plain, name, after := sheaf.CutStartReference(rest)
		text.WriteString(plain)
		body.WriteString(inDocument(plain))
		if name == "" {
			break
		}
		body.WriteString("${" + name + "}")
		rest = after
	}
	if !strings.HasPrefix(document(text.String()), "<<") {
		return quoteStart(s)
	}
	return "<<" + endOfText + "\n" + body.String() + endOfText
}

// packedLen returns the length of long base64 literals in a source. They cost the evaluation nothing.
func packedLen(src []byte) (n int) {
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

// inHome replaces ~ at the beginning of a path by the home directory of the person.
func inHome(p, home string) string {
	if rest, ok := strings.CutPrefix(p, "~"); ok && home != "" && (rest == "" || rest[0] == '/') {
		return filepath.ToSlash(home) + rest
	}
	return p
}
