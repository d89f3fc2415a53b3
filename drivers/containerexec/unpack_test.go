package containerexec

import (
	"archive/tar"
	"bytes"
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/containerd/containerd/v2/core/content"
	"github.com/containerd/containerd/v2/plugins/content/local"
	"github.com/opencontainers/go-digest"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"

	"github.com/sheaf-run/agent/sheaf"
)

// layerOf returns a layer of empty entries: NAME is a file, NAME/ a directory, NAME! a device, and NAME=TARGET a hard link.
func layerOf(t *testing.T, entries string) []byte {
	var layer bytes.Buffer
	w := tar.NewWriter(&layer)
	for entry := range strings.FieldsSeq(entries) {
		h := &tar.Header{Name: strings.TrimSuffix(entry, "!"), Mode: 0o644}
		if name, target, isLink := strings.Cut(entry, "="); isLink {
			h.Name, h.Linkname, h.Typeflag = name, target, tar.TypeLink
		} else if h.Name != entry {
			h.Typeflag = tar.TypeChar
		}
		if err := w.WriteHeader(h); err != nil {
			t.Fatal(err)
		}
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
	return layer.Bytes()
}

// unpackLayers unpacks an image, whose diff_ids change may alter. It returns the files below /x.
func unpackLayers(t *testing.T, change func([]digest.Digest) []digest.Digest, layers ...string) (files []string, _ error) {
	store, err := local.NewStore(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	put := func(data []byte) v1.Descriptor {
		desc := v1.Descriptor{Digest: digest.FromBytes(data), Size: int64(len(data))}
		if err := content.WriteBlob(t.Context(), store, desc.Digest.String(), bytes.NewReader(data), desc); err != nil {
			t.Fatal(err)
		}
		return desc
	}
	var manifest v1.Manifest
	var diffIDs []digest.Digest
	for _, entries := range layers {
		layer := put(layerOf(t, entries))
		manifest.Layers, diffIDs = append(manifest.Layers, layer), append(diffIDs, layer.Digest)
	}
	config, _ := json.Marshal(v1.Image{RootFS: v1.RootFS{DiffIDs: change(diffIDs)}})
	manifest.Config = put(config)
	dir := t.TempDir()
	if err := unpack(t.Context(), store, manifest, dir); err != nil {
		return nil, err
	}
	err = fs.WalkDir(os.DirFS(filepath.Join(dir, "root")), "x", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			files = append(files, name)
		}
		return err
	})
	return files, err
}

func TestUnpack(t *testing.T) {
	for name, c := range map[string]struct{ lower, upper, want string }{
		"whiteout":                       {"x/a x/b x/d/c", "x/.wh.a x/.wh.d", "x/b"},
		"whiteout after its own file":    {"x/a", "x/a x/.wh.a", "x/a"},
		"whiteout after its directory":   {"x/d/old", "x/d/new x/.wh.d", "x/d/new"},
		"opaque directory, marked later": {"x/old x/d/old", "x/d/new x/.wh..wh..opq", "x/d/new"},
		"hard links to a device":         {"x/null! x/link=x/null", "x/again=./x/link x/a", "x/a"},
		"a file replaces a device":       {"x/null!", "x/null x/link=x/null", "x/link x/null"},
	} {
		files, err := unpackLayers(t, slices.Clone, c.lower, c.upper)
		if got := strings.Join(files, " "); err != nil || got != c.want {
			t.Errorf("%s: got %q and %v, want %q", name, got, err, c.want)
		}
	}
}

func TestUnpackChecksDiffIDs(t *testing.T) {
	for name, change := range map[string]func([]digest.Digest) []digest.Digest{
		"another content": func(ids []digest.Digest) []digest.Digest { return []digest.Digest{ids[0], ids[0]} },
		"too few":         func(ids []digest.Digest) []digest.Digest { return ids[:1] },
		"no digest":       func(ids []digest.Digest) []digest.Digest { return []digest.Digest{ids[0], "md5:0"} },
	} {
		if _, err := unpackLayers(t, change, "x/a", "x/b"); sheaf.ClassOf(err) != sheaf.Invalid {
			t.Errorf("%s: got %v, want an invalid image", name, err)
		}
	}
}
