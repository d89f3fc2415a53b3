package s3

import (
	"encoding/xml"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/internal/testkit/seeded"
)

func TestEmptyElementReplacesField(t *testing.T) {
	for _, empty := range []string{"<ETag/>", "<ETag></ETag>"} {
		doc, ok := scanPage([]byte("<ListBucketResult><Contents><ETag>e</ETag>" + empty + "</Contents></ListBucketResult>"))
		if !ok || doc.Contents[0].ETag != "" {
			t.Errorf("%s: got %+v, %t, want the last value, as a general decoder has it", empty, doc, ok)
		}
	}
}

// TestPages checks that the quick decoder of pages reads what a general one reads, or leaves the page to it.
func TestPages(t *testing.T) {
	object := `<Contents><Key>a/%sb</Key><LastModified>2026-01-01T00:00:00.000Z</LastModified><ETag>&quot;e&quot;</ETag>` +
		`<Owner><ID>Key</ID><Key>not this</Key></Owner><Size>%d</Size></Contents>`
	body := `<?xml version="1.0" encoding="UTF-8"?>
<ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Name>x</Name><Prefix/>
 <EncodingType>url</EncodingType><IsTruncated>true</IsTruncated>
 <NextContinuationToken>1&amp;2==</NextContinuationToken>` + fmt.Sprintf(object, "%2B+", 1) + fmt.Sprintf(object, "%C3%A9",
		12) + `<CommonPrefixes><Prefix>A/</Prefix></CommonPrefixes><CommonPrefixes><Prefix>a/c/</Prefix></CommonPrefixes>
</ListBucketResult>`
	doc, ok := scanPage([]byte(body))
	if !ok || len(doc.Contents) != 2 || len(doc.CommonPrefixes) != 2 {
		t.Fatalf("typical page: got %+v, %t, want 2 objects and 2 prefixes", doc, ok)
	}
	var p page
	rest := string(p.decode([]byte(body)))
	if want := (objectInfo{key: "a/+ b", etag: "e", size: 1}); !p.truncated || len(p.objects) != 4 || p.objects[0].key != "A/" ||
		p.objects[1] != want ||
		!p.objects[2].isPrefix {
		t.Errorf("got %+v, want a truncated page with 4 entries in order", p)
	}
	if strings.Count(rest, "<Key>") != 1 || !strings.Contains(rest, "<NextContinuationToken>1&amp;2==</NextContinuationToken>") {
		t.Errorf("got the remainder %s, want one key and the continuation token", rest)
	}
	quick := 0
	r := seeded.Rand(1, 2)
	pieces := []string{"<", ">", "/", "&amp;", "&#13;", "&x;", "\r\n", "\x01", "\xff", "<!-- <Key> -->", "<![CDATA[a<b]]>", "<Key>",
		"</Key>", "<Key/>", "</Contents>", "<Contents>", `a="<"`, "é", " ", "<s3:Key>", "%", "true"}
	for range 20_000 {
		changed := body
		for range 1 + r.IntN(3) {
			pos := r.IntN(len(changed))
			changed = changed[:pos] + pieces[r.IntN(len(pieces))] + changed[min(len(changed), pos+r.IntN(12)):]
		}
		fast, ok := scanPage([]byte(changed))
		if !ok {
			continue
		}
		quick++
		slow := &pageXML{}
		if err := xml.Unmarshal([]byte(changed), slow); err != nil {
			continue // the error is in a field that nobody needs
		}
		var a, b page
		if a.fill(fast) != b.fill(slow) || !reflect.DeepEqual(a, b) {
			t.Fatalf("%s\nis %+v, want %+v", changed, a, b)
		}
	}
	if quick < 500 {
		t.Errorf("got %d pages through the scanner, want at least 500", quick)
	}
}
