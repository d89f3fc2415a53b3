package s3

import (
	"fmt"
	"strings"
	"testing"
)

func TestPages(t *testing.T) {
	object := `<Contents><Key>a/%sb</Key><LastModified>2026-01-01T00:00:00.000Z</LastModified><ETag>&quot;e&quot;</ETag>` +
		`<Owner><ID>Key</ID><Key>not this</Key></Owner><Size>%d</Size></Contents>`
	body := `<?xml version="1.0" encoding="UTF-8"?>
<ListBucketResult xmlns="http://s3.amazonaws.com/doc/2006-03-01/"><Name>x</Name><Prefix/>
 <EncodingType>url</EncodingType><IsTruncated>true</IsTruncated>
 <NextContinuationToken>1&amp;2==</NextContinuationToken>` + fmt.Sprintf(object, "%2B+", 1) + fmt.Sprintf(object, "%C3%A9",
		12) + `<CommonPrefixes><Prefix>A/</Prefix></CommonPrefixes><CommonPrefixes><Prefix>a/c/</Prefix></CommonPrefixes>
</ListBucketResult>`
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
}
