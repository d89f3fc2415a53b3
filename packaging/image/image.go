package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	_ "crypto/sha256" // for go-digest
	"encoding/json"
	"io"
	"time"

	"github.com/opencontainers/go-digest"
	"github.com/opencontainers/image-spec/specs-go"
	v1 "github.com/opencontainers/image-spec/specs-go/v1"
)

// image is the contents of an archive. The same image always gives the same bytes.
type image struct {
	name, tag, revision string
	created             time.Time
	roots               []byte
	agents              []agent
}

type agent struct {
	arch   string
	binary []byte
}

// entry is a file or, with a name that ends in a slash, a directory.
type entry struct {
	name string
	mode int64
	data []byte
}

// files returns the root file system of an image.
func (i image) files(a agent) []entry {
	return []entry{
		{"etc/", 0o755, nil},
		{"etc/group", 0o644, []byte("root:x:0:\n")},
		{"etc/passwd", 0o644, []byte("root:x:0:0:root:/root:/sbin/nologin\n")},
		{"etc/sheaf.d/", 0o755, nil},
		{"etc/ssl/", 0o755, nil},
		{"etc/ssl/certs/", 0o755, nil},
		{"etc/ssl/certs/ca-certificates.crt", 0o644, i.roots},
		{"root/", 0o700, nil},
		{"tmp/", 0o1777, nil},
		{"usr/", 0o755, nil},
		{"usr/bin/", 0o755, nil},
		{"usr/bin/agent", 0o755, a.binary},
		{"var/", 0o755, nil},
		{"var/lib/", 0o755, nil},
		{"var/lib/sheaf/", 0o700, nil},
	}
}

// labels are those that registries show.
func (i image) labels() map[string]string {
	return map[string]string{
		v1.AnnotationTitle:         "Sheaf",
		v1.AnnotationDescription:   "Data-parallel batch system: server, client and command line",
		v1.AnnotationVersion:       i.tag,
		v1.AnnotationRevision:      i.revision,
		v1.AnnotationCreated:       i.created.Format(time.RFC3339),
		v1.AnnotationSource:        "https://github.com/sheaf-run/agent",
		v1.AnnotationDocumentation: "https://github.com/sheaf-run/agent/blob/main/docs/install.md",
		v1.AnnotationLicenses:      "Apache-2.0",
	}
}

// dockerImage is an element of manifest.json, which Docker reads if it has no image store of containerd.
type dockerImage struct {
	Config   string
	RepoTags []string
	Layers   []string
}

// archive writes the image as a tar archive with an OCI layout.
func (i image) archive(w io.Writer) error {
	a := archive{tar: tar.NewWriter(w), created: i.created}
	a.file(v1.ImageLayoutFile, asJSON(v1.ImageLayout{Version: v1.ImageLayoutVersion}))
	a.add(entry{"blobs/", 0o755, nil})
	a.add(entry{"blobs/sha256/", 0o755, nil})
	index := v1.Index{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: v1.MediaTypeImageIndex, Annotations: i.labels()}
	var docker []dockerImage
	for n, one := range i.agents {
		manifest, config, layer := a.image(i, one)
		manifest.Platform = &v1.Platform{OS: "linux", Architecture: one.arch}
		index.Manifests = append(index.Manifests, manifest)
		reference := i.name + ":" + i.tag
		if n > 0 {
			reference += "-" + one.arch
		}
		docker = append(docker, dockerImage{blobPath(config), []string{reference}, []string{blobPath(layer)}})
	}
	all := a.blob(v1.MediaTypeImageIndex, asJSON(index))
	all.Annotations = map[string]string{"io.containerd.image.name": i.name + ":" + i.tag, v1.AnnotationRefName: i.tag}
	a.file(v1.ImageIndexFile,
		asJSON(v1.Index{Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: v1.MediaTypeImageIndex, Manifests: []v1.Descriptor{all}}))
	a.file("manifest.json", asJSON(docker))
	if a.err != nil {
		return a.err
	}
	return a.tar.Close()
}

// archive is a tar archive being written. After an error it does nothing more.
type archive struct {
	tar     *tar.Writer
	created time.Time
	err     error
}

// image writes the blobs of the image for one architecture.
func (a *archive) image(i image, one agent) (manifest, config, layer v1.Descriptor) {
	var files, packed bytes.Buffer
	root := archive{tar: tar.NewWriter(&files), created: i.created}
	for _, e := range i.files(one) {
		root.add(e)
	}
	if root.err == nil {
		root.err = root.tar.Close()
	}
	zip := gzip.NewWriter(&packed) // records no time
	if _, err := zip.Write(files.Bytes()); err != nil {
		root.err = err
	}
	if err := zip.Close(); err != nil {
		root.err = err
	}
	if a.err == nil {
		a.err = root.err
	}
	layer = a.blob(v1.MediaTypeImageLayerGzip, packed.Bytes())
	config = a.blob(v1.MediaTypeImageConfig, asJSON(v1.Image{
		Created:  &i.created,
		Platform: v1.Platform{OS: "linux", Architecture: one.arch},
		Config: v1.ImageConfig{
			Entrypoint: []string{"/usr/bin/agent"},
			Cmd:        []string{"start", "-config", "/etc/sheaf.d"},
			Env:        []string{"PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"},
			Labels:     i.labels(),
		},
		RootFS: v1.RootFS{Type: "layers", DiffIDs: []digest.Digest{digest.FromBytes(files.Bytes())}},
	}))
	manifest = a.blob(v1.MediaTypeImageManifest, asJSON(v1.Manifest{
		Versioned: specs.Versioned{SchemaVersion: 2}, MediaType: v1.MediaTypeImageManifest, Config: config, Layers: []v1.Descriptor{layer},
	}))
	return manifest, config, layer
}

func (a *archive) blob(mediaType string, data []byte) v1.Descriptor {
	d := v1.Descriptor{MediaType: mediaType, Digest: digest.FromBytes(data), Size: int64(len(data))}
	a.file(blobPath(d), data)
	return d
}

func blobPath(d v1.Descriptor) string { return "blobs/sha256/" + d.Digest.Encoded() }

func (a *archive) file(name string, data []byte) { a.add(entry{name, 0o644, data}) }

func (a *archive) add(e entry) {
	header := &tar.Header{Name: e.name, Mode: e.mode, Size: int64(len(e.data)), ModTime: a.created, Format: tar.FormatPAX}
	if a.err == nil {
		a.err = a.tar.WriteHeader(header)
	}
	if a.err == nil {
		_, a.err = a.tar.Write(e.data)
	}
}

// asJSON encodes values of this file, which always works.
func asJSON(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err)
	}
	return b
}
