package items

import (
	"fmt"
	"path"
	"regexp"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/data/source/s3"
	"github.com/sheaf-run/agent/sheaf"
)

// urlMount is the directory in which tasks find the files of URLs.
const urlMount = "/in"

var urlScheme = regexp.MustCompile(`^[a-z][a-z0-9+.-]*://`)

func isURL(arg string) bool { return urlScheme.MatchString(arg) && !exists(arg) }

func isWebURL(url string) bool {
	return strings.HasPrefix(url, "http://") || strings.HasPrefix(url, "https://")
}

// cutGlob splits a URL before the first name with a wildcard. glob is "" if there is none.
func cutGlob(url string) (source, glob string) {
	i := strings.IndexAny(url, "*?[{")
	if isWebURL(url) || i < 0 || strings.HasPrefix(url[i:], "?versionId=") {
		return url, ""
	}
	i = strings.LastIndexByte(url[:i], '/') + 1
	return url[:i], url[i:]
}

// skipDotfiles rewrites a glob for a split so that, as in a shell, a wildcard does not match the leading dot of a name. For **, the
// split needs SkipHidden.
func skipDotfiles(glob string) string {
	if path.Base(glob) == "**" && !strings.HasSuffix(glob, "/") {
		glob += "/*"
	}
	names := strings.Split(glob, "/")
	for i, name := range names {
		for name != "**" && strings.Contains(name, "**") && !strings.Contains(name, `\*`) { // within a name, it is *
			name = strings.Replace(name, "**", "*", 1)
		}
		names[i] = name
		rest, star := strings.CutPrefix(name, "*")
		switch {
		case strings.HasPrefix(name, "?"):
			names[i] = "[!.]" + name[1:]
		case !star, strings.HasPrefix(rest, "*"): // no leading wildcard, or **
		case rest == "" || rest[0] == '.':
			names[i] = "[!.]" + name
		default:
			names[i] = "{[!.]*,}" + rest
		}
	}
	return strings.Join(names, "/")
}

// splitGlob returns the glob of a split for that of a URL, which may be "".
func splitGlob(glob string) string {
	if glob == "" {
		return "/**"
	}
	return "/" + skipDotfiles(shellOnly.ReplaceAllStringFunc(glob, translate))
}

// shellOnly matches an escaped character, or what a split would not read as a shell does: a class or a range.
var shellOnly = regexp.MustCompile(`\\.|\[[!^]?\]?(\[:\w+:\]|\\.|[^\]])*\]|\{(-?\d+\.\.-?\d+|[a-zA-Z]\.\.[a-zA-Z])(\.\.-?\d+)?\}`)

// namedClasses spells out the classes of POSIX, for ASCII.
var namedClasses = strings.NewReplacer("[:digit:]", "0-9", "[:upper:]", "A-Z", "[:lower:]", "a-z", "[:alpha:]", "A-Za-z",
	"[:alnum:]", "0-9A-Za-z", "[:xdigit:]", "0-9A-Fa-f", "[:blank:]", " \t", "[:space:]", " \t-\r", "[:punct:]", "\\!-.:-@\\[-`{-~",
	"[]", `[\]`, "[!]", `[!\]`, "[^]", `[^\]`)

// translate rewrites a match of shellOnly.
func translate(text string) string {
	switch text[0] {
	case '[':
		return namedClasses.Replace(text)
	case '{':
		return expandSequence(text)
	}
	return text
}

// expandSequence rewrites {1..3} as {1,2,3}. It stops where the split rejects the result anyway.
func expandSequence(text string) string {
	const maxValues = 4096
	var values []string
	for word, err := range expandBraces(text) {
		if err != nil || len(values) == maxValues {
			break
		}
		values = append(values, word.Lit())
	}
	return "{" + strings.Join(values, ",") + "}"
}

// checkOutside returns an error if -o and the source of a Staged list contain one another: its split would take outputs for items.
func (l *List) checkOutside(source string) error {
	items, err := s3.ParseLocation(source)
	if err != nil || !l.HasOutBucket() { // the split reports an invalid one
		return nil //nolint:nilerr // see above
	}
	_, hasItems := l.options.OutBucket.Cut(items)
	if _, hasOut := items.Dir().Cut(*l.options.OutBucket); hasItems || hasOut {
		return sheaf.Invalid.Errorf("-o %q overlaps with %q, whose directories or pieces are the items", l.OutDir(), source).
			WithHint("choose a prefix for -o that is beside it")
	}
	return nil
}

// expandURLs expands the braces in the URLs of web servers, which cannot be listed.
func expandURLs(args []string) (urls []string, err error) {
	for _, arg := range args {
		name, _, _ := strings.Cut(arg, "?")
		switch {
		case !isURL(arg):
			return nil, sheaf.Invalid.Errorf("the path %q cannot be combined with URLs", arg).WithHint("use a run for each kind")
		case !isWebURL(arg):
			urls = append(urls, arg)
			continue
		case strings.Contains(name, "*"):
			return nil, sheaf.Invalid.Errorf("cannot expand %q: a web server does not list its files", arg).
				WithHint("name them, as in 'https://host/part{1..9}.csv', or append #list to the URL of a list")
		}
		for url, err := range expandBraces(arg) {
			if err != nil {
				return nil, sheaf.Invalid.Errorf("cannot expand %q: %v", arg, err)
			}
			urls = append(urls, url.Lit())
		}
	}
	return urls, nil
}

// setURLs sets the inputs and the split that find the files of URLs.
func (l *List) setURLs() error {
	o := &l.options
	urls, err := expandURLs(o.Args)
	if err != nil {
		return err
	}
	l.Kind = Staged
	l.Split = &sheaf.Split{BasePath: urlMount, Glob: splitGlob(""), Match: sheaf.MatchFiles, Each: o.GroupBy == "", GroupBy: o.GroupBy,
		BatchSize: o.BatchSize, MaxBytes: sheaf.Size(o.MaxBytes)}
	for i, url := range urls {
		source, glob := cutGlob(url)
		if err := l.checkOutside(source); err != nil {
			return err
		}
		in := sheaf.Input{Name: "input", Source: source, Mount: urlMount}
		switch {
		case glob != "" && len(urls) > 1:
			return sheaf.Invalid.Errorf("the glob %q cannot be combined with other URLs", url).
				WithHint("write one glob, as in 's3://bucket/{a,b}/*.jpg'")
		case strings.HasSuffix(glob, "/"):
			l.Split.Glob, l.Split.Match = splitGlob(glob), sheaf.MatchDirs
		case glob != "":
			l.Split.Glob = splitGlob(glob)
		case len(urls) > 1:
			// Each URL gets a numbered directory. Zeros keep the numbers in order when the split sorts the paths.
			number := fmt.Sprintf("%0*d", len(strconv.Itoa(len(urls))), i+1)
			in.Name, in.Mount = in.Name+number, urlMount+"/"+number
		}
		l.Inputs, l.Split.SkipHidden = append(l.Inputs, in), strings.Contains(glob, "**")
	}
	if o.GroupBy != "" && !o.Uneven {
		l.Warnings = append(l.Warnings, "with URLs, groups of unusual size are not rejected\nadd -uneven if that is acceptable")
	}
	return nil
}

// Locate returns the URL of a file that the split of a Staged list has found, and its path below the fixed part of that URL.
func (l *List) Locate(file string) (url, relative string) {
	for _, in := range l.Inputs {
		relative, ok := strings.CutPrefix(file, in.Mount+"/")
		if !ok {
			continue
		}
		isList := isWebURL(in.Source) && strings.Contains(in.Source, "#")
		isFile := path.Base(in.Source) == relative && !strings.HasSuffix(in.Source, "/")
		switch {
		case isList:
			return relative, relative
		case isFile || isWebURL(in.Source):
			url, _, _ = strings.Cut(in.Source, "?") // a query may be secret
			return url, relative
		default:
			return strings.TrimSuffix(in.Source, "/") + "/" + relative, relative
		}
	}
	return file, path.Base(file)
}
