package containerd

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	client "github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/core/images"
	"github.com/containerd/errdefs"
	"github.com/containerd/platforms"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"
)

const (
	archiveHint = "create it with `docker save` or `skopeo copy … oci-archive:`"
	// maxNames bounds the images that a message lists.
	maxNames = 5
	// maxNesting bounds the depth of indexes within indexes. Tools write two levels.
	maxNesting = 4
)

// fromArchive returns the image in an OCI or docker archive. ctx holds a lease.
func fromArchive(ctx context.Context, conn *client.Client, path string) (resolvedImage, error) {
	record, err := importArchive(ctx, conn, path)
	if err != nil {
		return resolvedImage{}, err
	}
	manifest, warning, err := selectImage(ctx, conn.ContentStore(), record.Target)
	if err != nil {
		return resolvedImage{}, err
	}
	img := client.NewImage(conn, images.Image{Name: record.Name, Target: manifest})
	return resolvedImage{image: img, digest: record.Target.Digest.String(), warning: warning}, nil
}

// importArchive imports an archive unless this version of the file was imported before. It ignores the names in the
// archive: they must not replace images of the same names from registries.
func importArchive(ctx context.Context, conn *client.Client, path string) (images.Image, error) {
	f, name, err := openArchive(path)
	if err != nil {
		return images.Image{}, err
	}
	defer f.Close()
	records, store := conn.ImageService(), conn.ContentStore()
	if record, err := records.Get(ctx, name); err == nil {
		return record, nil
	}
	index, err := importIndex(ctx, store, f)
	if err != nil {
		return images.Image{}, err
	}
	// The labels protect the content from garbage collection.
	if err := images.Walk(ctx, images.SetChildrenLabels(store, presentChildren(store)), index); err != nil {
		return images.Image{}, unreadableArchive(err)
	}
	record, err := records.Create(ctx, images.Image{Name: name, Target: index, Labels: lastUsedLabels()})
	if errdefs.IsAlreadyExists(err) { // another agent on this machine has imported it meanwhile
		return records.Get(ctx, name)
	}
	return record, err
}

// openArchive opens an archive, and names this version of it.
func openArchive(path string) (_ *os.File, name string, _ error) {
	if strings.HasPrefix(path, "file://") {
		u, err := url.Parse(path)
		if err != nil {
			return nil, "", invalid("the archive's location is not a URL", "give the plain path, or write a literal % as %25")
		}
		path = u.Path
	}
	if !filepath.IsAbs(path) {
		return nil, "", invalid("the archive's path is not absolute", "write the whole path, from /")
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, "", invalid("open the archive: "+err.Error(), "it must be on every node that runs the job")
	}
	info, err := f.Stat()
	if err != nil || !info.Mode().IsRegular() {
		_ = f.Close() // nothing was written
		return nil, "", invalid("the archive is not a file", "give the path of a tar file")
	}
	return f, archiveName(path, info), nil
}

// opaqueStore hides a store's other content from an import. containerd would substitute compressed layers that the node
// has pulled, and the same archive would have different digests on different nodes.
type opaqueStore struct{ content.Store }

func (opaqueStore) Walk(context.Context, content.WalkFunc, ...string) error { return nil }

// archiveName names a version of an archive's file. Tools preserve size and modification time, but not the change time.
func archiveName(path string, info fs.FileInfo) string {
	version := fmt.Appendf(nil, "%q %d %d", path, info.Size(), info.ModTime().UnixNano())
	if st, ok := info.Sys().(*syscall.Stat_t); ok {
		version = fmt.Appendf(version, " %d %d %d", st.Dev, st.Ino, st.Ctim.Nano())
	}
	sum := sha256.Sum256(version)
	return fmt.Sprintf("sheaf.local/archive:%x", sum[:16])
}

func unreadableArchive(err error) error {
	if isDaemonDown(err) {
		return err
	}
	return invalid("it cannot be read as an archive of images: "+err.Error(), archiveHint)
}

// presentChildren skips missing manifests: `docker save` lists all platforms of an image, and stores only the pulled ones.
func presentChildren(store content.Provider) images.HandlerFunc {
	return func(ctx context.Context, desc v1.Descriptor) ([]v1.Descriptor, error) {
		children, err := images.Children(ctx, store, desc)
		if errdefs.IsNotFound(err) {
			return nil, images.ErrSkipDesc
		}
		return children, err
	}
}

// candidate is an image for one platform.
type candidate struct {
	name     string
	manifest v1.Descriptor
	config   string // digest; the same for the tags and compressions of one image
	platform v1.Platform
}

// selectImage returns the manifest to run from an archive's index. The order in an archive means nothing, so two images
// that suit this machine equally are an error. If the platform decides between images of different names, it warns.
func selectImage(ctx context.Context, store content.Provider, index v1.Descriptor) (v1.Descriptor, string, error) {
	entries, err := images.Children(ctx, store, index)
	if err != nil {
		return v1.Descriptor{}, "", unreadableArchive(err)
	}
	byPlatform := func(a, b candidate) int {
		switch {
		case machinePlatform.Less(a.platform, b.platform):
			return -1
		case machinePlatform.Less(b.platform, a.platform):
			return 1
		}
		return 0
	}
	var all, runnable []candidate // runnable has the best of each entry
	for _, entry := range entries {
		name := cmp.Or(entry.Annotations[images.AnnotationImageName], entry.Annotations[v1.AnnotationRefName])
		found, err := candidates(ctx, store, entry, name, maxNesting)
		if err != nil {
			return v1.Descriptor{}, "", unreadableArchive(err)
		}
		all = append(all, found...)
		found = slices.DeleteFunc(found, func(c candidate) bool { return !machinePlatform.Match(c.platform) })
		if len(found) > 0 {
			runnable = append(runnable, slices.MinFunc(found, byPlatform))
		}
	}
	switch {
	case len(all) == 0:
		return v1.Descriptor{}, "", invalid("the archive contains no image", archiveHint)
	case len(runnable) == 0:
		return v1.Descriptor{}, "", unsupportedPlatform()
	}
	best := slices.MinFunc(runnable, byPlatform)
	tied := distinct(slices.DeleteFunc(runnable, func(c candidate) bool { return byPlatform(best, c) != 0 }))
	if len(tied) > 1 {
		return v1.Descriptor{}, "", invalid(
			fmt.Sprintf("the archive has %d images for %s: %s", len(tied), platforms.Format(best.platform), listImages(tied)),
			"save one image in each archive, as in `docker save -o FILE IMAGE:TAG`")
	}
	names := map[string]bool{} // of the chosen image
	for _, c := range all {
		names[c.name] = names[c.name] || c.config == best.config
	}
	others := distinct(slices.DeleteFunc(all, func(c candidate) bool { return names[c.name] }))
	if len(others) == 0 {
		return best.manifest, "", nil
	}
	return best.manifest, fmt.Sprintf("the archive has several images: %s runs on %s, and not %s",
		listImages([]candidate{best}), platforms.Format(best.platform), listImages(others)), nil
}

// candidates lists the images below a descriptor, without signatures, attestations and missing manifests.
func candidates(ctx context.Context, store content.Provider, desc v1.Descriptor, name string, depth int) ([]candidate, error) {
	children, err := images.Children(ctx, store, desc)
	switch {
	case errdefs.IsNotFound(err):
		return nil, nil
	case err != nil:
		return nil, err
	case images.IsIndexType(desc.MediaType):
		if depth == 0 {
			return nil, fmt.Errorf("its indexes are nested more than %d deep", maxNesting)
		}
		var all []candidate
		for _, child := range children {
			found, err := candidates(ctx, store, child, name, depth-1)
			if err != nil {
				return nil, err
			}
			all = append(all, found...)
		}
		return all, nil
	case len(children) == 0 || !images.IsConfigType(children[0].MediaType): // a manifest's first child is its config
		return nil, nil
	case children[0].Size > maxConfigBlob:
		return nil, fmt.Errorf("a config is %d bytes long, more than %d", children[0].Size, maxConfigBlob)
	}
	if desc.Platform == nil {
		platform, err := images.ConfigPlatform(ctx, store, children[0])
		if err != nil {
			return nil, err
		}
		desc.Platform = &platform
	}
	if desc.Platform.OS == "unknown" {
		return nil, nil
	}
	return []candidate{{name: name, manifest: desc, config: children[0].Digest.String(), platform: *desc.Platform}}, nil
}

// distinct keeps the first tag of each image.
func distinct(list []candidate) []candidate {
	seen := map[string]bool{}
	return slices.DeleteFunc(list, func(c candidate) bool {
		duplicate := seen[c.config]
		seen[c.config] = true
		return duplicate
	})
}

func listImages(list []candidate) string {
	var names []string
	for _, c := range list[:min(len(list), maxNames)] {
		names = append(names, cmp.Or(c.name, c.config))
	}
	if len(list) > maxNames {
		names = append(names, "…")
	}
	return strings.Join(names, ", ")
}
