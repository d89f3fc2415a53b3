package items

import (
	"cmp"
	"fmt"
	"path"
	"strconv"
	"strings"

	"github.com/sheaf-run/agent/data/source/s3"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/glob"
	"github.com/sheaf-run/agent/sheaf/lazy"
)

// urlMount is the directory in which tasks find the files of URLs.
const urlMount = "/in"

var urlScheme = lazy.Regexp(`^[a-z][a-z0-9+.-]*://`)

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

// setGlob lets a split select what the glob of a URL does. Without a glob, that is every file.
func setGlob(s *sheaf.Split, word string) error {
	if word == "" {
		s.Glob, s.TakesHidden = "/**", true // a whole prefix, like a whole directory
		return nil
	}
	text, err := glob.FromShell(word)
	s.Glob, s.SkipDotfiles = "/"+text, true
	return err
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
		for url, err := range glob.Alternatives(arg) {
			if err != nil {
				return nil, sheaf.Invalid.Errorf("cannot expand %q: %v", arg, err)
			}
			urls = append(urls, url)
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
	l.Split = &sheaf.Split{BasePath: urlMount, Match: sheaf.MatchFiles, Each: o.GroupBy == "", GroupBy: o.GroupBy,
		BatchSize: o.BatchSize, MaxBytes: sheaf.Size(o.MaxBytes)}
	for i, url := range urls {
		source, word := cutGlob(url)
		if err := cmp.Or(l.checkOutside(source), setGlob(l.Split, word)); err != nil {
			return err
		}
		in := sheaf.Input{Name: "input", Source: source, Mount: urlMount}
		switch {
		case word != "" && len(urls) > 1:
			return sheaf.Invalid.Errorf("the glob %q cannot be combined with other URLs", url).
				WithHint("write one glob, as in 's3://bucket/{a,b}/*.jpg'")
		case strings.HasSuffix(word, "/"):
			l.Split.Match = sheaf.MatchDirs
		case len(urls) > 1:
			// Each URL gets a numbered directory. Zeros keep the numbers in order when the split sorts the paths.
			number := fmt.Sprintf("%0*d", len(strconv.Itoa(len(urls))), i+1)
			in.Name, in.Mount = in.Name+number, urlMount+"/"+number
		}
		l.Inputs = append(l.Inputs, in)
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
