package s3

import (
	"bytes"
	"encoding/xml"
	"net/url"
	"strconv"
	"strings"
)

// pageXML has the fields of a page that are used.
type pageXML struct {
	XMLName               xml.Name `xml:"ListBucketResult"`
	EncodingType          string   `xml:",omitempty"`
	IsTruncated           string
	NextContinuationToken string `xml:",omitempty"`
	NextMarker            string `xml:",omitempty"`
	Contents              []objectXML
	CommonPrefixes        []prefixXML
}

type objectXML struct {
	Key  string
	ETag string `xml:",omitempty"`
	Size string `xml:",omitempty"`

	StorageClass string `xml:",omitempty"`
}

type prefixXML struct{ Prefix string }

// decode decodes a page. It returns a page without most objects, from which the library continues. If the body is
// no page, read returns it unchanged, and the library explains the error.
func (p *page) decode(body []byte) (rest []byte) {
	*p = page{}
	doc := &pageXML{}
	if xml.Unmarshal(body, doc) != nil || !p.fill(doc) {
		return bytes.Clone(body)
	}
	if len(p.objects) > 0 { // the library emits one object for each page
		last := ""
		if n := len(doc.Contents); n > 0 { // some old services continue after it
			last = doc.Contents[n-1].Key
		}
		doc.Contents, doc.CommonPrefixes = []objectXML{{Key: last}}, nil
	}
	rest, err := xml.Marshal(doc)
	if err != nil {
		return bytes.Clone(body)
	}
	return rest
}

// fill sets the objects and groups of a page, merged by key. It reports whether all fields were valid.
func (p *page) fill(doc *pageXML) bool {
	name := func(s string) (string, bool) {
		if doc.EncodingType != "url" || !strings.ContainsAny(s, "%+") {
			return s, true
		}
		s, err := url.QueryUnescape(s)
		return s, err == nil
	}
	groups := make([]objectInfo, 0, len(doc.CommonPrefixes)+1)
	for _, g := range doc.CommonPrefixes {
		key, ok := name(g.Prefix)
		if !ok {
			return false
		}
		groups = append(groups, objectInfo{key: key, isPrefix: true})
	}
	objects := make([]objectInfo, 0, len(doc.Contents)+len(groups))
	for _, o := range doc.Contents {
		key, ok := name(o.Key)
		size, err := strconv.ParseInt(strings.TrimSpace(o.Size), 10, 64)
		if !ok || err != nil && o.Size != "" {
			return false
		}
		for len(groups) > 0 && groups[0].key < key {
			objects, groups = append(objects, groups[0]), groups[1:]
		}
		etag := strings.TrimSuffix(strings.TrimPrefix(o.ETag, `"`), `"`)
		objects = append(objects, objectInfo{key: key, etag: etag, size: size, archived: isArchived(o.StorageClass)})
	}
	objects = append(objects, groups...)
	more, err := strconv.ParseBool(strings.TrimSpace(doc.IsTruncated))
	p.objects, p.truncated, p.token = objects, more, doc.NextContinuationToken
	return err == nil || doc.IsTruncated == ""
}
