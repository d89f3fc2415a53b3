package items

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/sheaf-run/agent/data/shard"
	"github.com/sheaf-run/agent/data/source"
	"github.com/sheaf-run/agent/data/source/s3"
	"github.com/sheaf-run/agent/sheaf"
	"github.com/sheaf-run/agent/sheaf/schemes"
)

// Object is the listed version of an object.
type Object struct {
	Identity string // as in [sheaf.Atom]
	Size     int64
}

// WhyUnlisted returns why the items of an argument cannot be Objects, or "".
func WhyUnlisted(arg string) string {
	switch _, glob := cutGlob(arg); {
	case !isURL(arg) || !schemes.IsBucket(arg):
		return "only buckets list the version of each file"
	case strings.HasSuffix(glob, "/"):
		return "the directories of a bucket have no version"
	}
	return ""
}

// readObjects lists the objects of the arguments. One that several of them name is one item.
func (l *List) readObjects(ctx context.Context) error {
	l.Kind, l.inOut, l.sidecars = Objects, map[string]int{}, map[string]string{}
	lister := objectLister{list: l, open: s3.Opener(s3.UserBuckets())}
	if len(l.options.Args) > 1 {
		lister.seen = map[string]bool{}
	}
	for _, arg := range l.options.Args {
		if err := lister.add(ctx, arg); err != nil {
			return err
		}
	}
	if !slices.ContainsFunc(l.options.Args, func(arg string) bool { _, glob := cutGlob(arg); return glob == "" }) {
		l.prefixes = []string{s3.Amazon + "://", s3.Google + "://"} // other globs are another command
	}
	return nil
}

// DigestObjects returns a digest of the keys, ETags and sizes of the objects that a URL or glob names.
func DigestObjects(ctx context.Context, url string) ([]byte, error) {
	l := &List{options: Options{Args: []string{url}}}
	if why := WhyUnlisted(url); why != "" {
		return nil, sheaf.Invalid.Errorf("cannot compare %q: %s", url, why).WithHint("name their objects, as in 'PREFIX/*/**'")
	}
	if err := l.readObjects(ctx); err != nil {
		return nil, err
	}
	sum := sha256.New()
	for i, object := range l.values {
		_, _ = fmt.Fprintf(sum, "%q %q\n", object, l.objects[i].Identity) // a hash has no errors
	}
	return sum.Sum(nil), nil
}

// objectLister adds objects to a list.
type objectLister struct {
	list *List
	open source.Opener
	seen map[string]bool // URLs; nil if none can repeat
}

// add adds the objects of an argument, by the same rule as the split of a Staged list.
func (o *objectLister) add(ctx context.Context, arg string) error {
	l := o.list
	url, glob := cutGlob(arg)
	src, err := o.open(url)
	if err != nil {
		return err
	}
	root, isObject := s3.Root(src)
	in := l.addInput(root)
	in.Source, in.Mount = url, urlMount
	split := &sheaf.Split{BasePath: urlMount, Match: sheaf.MatchFiles, Each: true, AllowEmpty: true}
	if err := setGlob(split, glob); err != nil {
		return err
	}
	rule, err := shard.Compile(&sheaf.Job{Inputs: []sheaf.Input{in}, Split: split})
	if err != nil {
		return sheaf.Invalid.Errorf("invalid glob %q", arg).WithCause(err)
	}
	matches, sawOut := 0, false
	locate := func(path string) s3.Location {
		return root.WithKey(root.Key + path[len(urlMount+"/"):])
	}
	splitter := shard.NewSplitter(rule, func(v *shard.View) error {
		object := locate(v.Atoms[0].Path)
		if _, inOut := l.belowOut(object); inOut && !isObject {
			sawOut = true
			return nil
		}
		matches++
		return o.append(root, object, &v.Atoms[0])
	})
	outside := func(dir string) bool { // of -o, unless that has the root too
		name, inOut := l.belowOut(root.WithKey(root.Key + strings.TrimPrefix(dir+"/", urlMount+"/")))
		return !inOut || name != "" || dir == urlMount
	}
	sidecars := sidecarFinder{isItem: rule.Reads, found: func(item, sidecar string) {
		if _, inOut := l.belowOut(locate(sidecar)); !inOut {
			l.sidecars[locate(item).String()] = locate(sidecar).String()
		}
	}}
	err = walk(ctx, in, src, rule.Prefix, func(dir string) bool { return rule.Descend(dir) && outside(dir) },
		func(entries []sheaf.Entry) error {
			sidecars.add(entries)
			return splitter.Add(entries)
		})
	if sidecars.flush(); err == nil {
		_, err = splitter.Finish()
	}
	switch {
	case err != nil:
		return err
	case matches == 0 && sawOut:
		return sheaf.Invalid.Errorf("%q matches nothing", arg).
			WithHint("globs never match below -o: choose a prefix for -o that does not contain the items")
	case matches == 0 && strings.Contains(url, "%"):
		return sheaf.Invalid.Errorf("%q matches nothing", arg).WithHintf("its prefix is %q: in a URL, write a literal %% as %%25", root.Key)
	case matches == 0:
		return sheaf.Invalid.Errorf("%q matches nothing", arg).
			WithHint("check the prefix; * matches neither a slash nor a leading dot, and **/ matches any number of directories")
	case glob == "" && !isObject:
		l.prefixes = append(l.prefixes, root.String())
	}
	return nil
}

// walk lists an open source.
func walk(ctx context.Context, in sheaf.Input, src source.Source, prefix func(dir string) string, descend func(dir string) bool,
	yield func([]sheaf.Entry) error) error {
	opened := func(string) (source.Source, error) { return src, nil }
	tree, err := source.OpenTree([]sheaf.Input{in}, source.Config{Others: map[string]source.Opener{s3.Amazon: opened, s3.Google: opened}})
	if err != nil {
		return err
	}
	tree.Prefix = prefix
	err = tree.Walk(ctx, descend, yield)
	if e, ok := errors.AsType[*sheaf.Error](err); ok { // the user has named no input
		return e
	}
	return err
}

func (o *objectLister) append(root, object s3.Location, a *shard.Atom) error {
	l := o.list
	url := l.arena.join(object.String(), "")
	switch {
	case o.seen[url]:
		return nil
	case len(l.values) == sheaf.MaxPartitions:
		return tooManyError()
	case o.seen != nil:
		o.seen[url] = true
	}
	if name, inOut := l.belowOut(object); inOut {
		l.inOut[name] = len(l.values)
	}
	l.values = append(l.values, url)
	l.skips = append(l.skips, uint16(len(url)-len(object.Key)+len(root.Key)))
	l.objects = append(l.objects, Object{Identity: l.arena.join(a.Identity(), ""), Size: a.Size})
	if l.options.OnListed != nil {
		l.options.OnListed(len(l.values))
	}
	return nil
}

// belowOut returns the name of an object below -o, if it is there.
func (l *List) belowOut(object s3.Location) (name string, ok bool) {
	if !l.HasOutBucket() {
		return "", false
	}
	return l.options.OutBucket.Cut(object)
}

// addInput returns the input through which tasks read a bucket. Its mount has the whole bucket, so a path does not depend on the glob.
func (l *List) addInput(root s3.Location) sheaf.Input {
	url := root.WithKey("").String()
	if i := slices.IndexFunc(l.Inputs, func(in sheaf.Input) bool { return in.Source == url }); i >= 0 {
		return l.Inputs[i]
	}
	mount := strings.TrimSuffix(MountPath(url), "/")
	l.Inputs = append(l.Inputs, sheaf.Input{Name: "bucket" + strconv.Itoa(len(l.Inputs)+1), Source: url, Mount: mount})
	return l.Inputs[len(l.Inputs)-1]
}

// MountPath returns the path of an object below the mounts of the Inputs. Amazon and Google may have buckets of the same name.
func MountPath(url string) string {
	if rest, ok := strings.CutPrefix(url, s3.Google+"://"); ok {
		return urlMount + "/gs_" + rest
	}
	return urlMount + "/" + strings.TrimPrefix(url, s3.Amazon+"://")
}

// Object returns the listed version of a member of a list of Objects.
func (l *List) Object(member int) Object { return l.objects[member] }

// IsOmitted reports whether an object that a list of Objects lacks may still exist, because no argument would have found it.
func (l *List) IsOmitted(url string) bool {
	return !slices.ContainsFunc(l.prefixes, func(prefix string) bool { return strings.HasPrefix(url, prefix) })
}

// ObjectsInOut returns the names of the items that are objects below -o.
func (l *List) ObjectsInOut() iter.Seq[string] {
	if l.Kind != Objects {
		return maps.Keys(map[string]int(nil))
	}
	return maps.Keys(l.inOut)
}

// NewGoneCheck returns a function that returns an error unless the service confirms that the object of an item does not exist. It may be
// called concurrently. After the service has failed once, it sends no further request.
func NewGoneCheck(ctx context.Context) func(url string) error {
	var mu sync.Mutex
	var failure error
	buckets := map[string]source.Source{}
	open := func(bucket string) (source.Source, error) {
		mu.Lock()
		defer mu.Unlock()
		if buckets[bucket] == nil && failure == nil {
			buckets[bucket], failure = s3.Opener(s3.UserBuckets())(bucket)
		}
		return buckets[bucket], failure
	}
	return func(url string) error {
		object := s3.CutLocation(url)
		src, err := open(object.WithKey("").String())
		if err != nil {
			return err
		}
		exists, err := s3.Exists(ctx, src, object.Key)
		if exists {
			return sheaf.Conflict.Errorf("%q still exists", url).WithHint("if it is no item any more, remove its outputs yourself")
		}
		mu.Lock()
		defer mu.Unlock()
		failure = cmp.Or(failure, err)
		return err
	}
}
