package kube

import (
	"encoding/json"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
)

// probeAPI gives each probe the status that a function returns for its image.
func probeAPI(status func(image string) object) fakeAPI {
	var last object
	return func(w http.ResponseWriter, r *http.Request, body object) {
		if r.Method == http.MethodPost {
			last = status(body["spec"].(object)["containers"].(list)[0].(object)["image"].(string))
		} else if strings.HasSuffix(r.URL.Path, "/pods") {
			_ = json.NewEncoder(w).Encode(object{"items": list{object{"status": last}}})
		}
	}
}

func pulled(imageID string) object {
	return object{"phase": "Succeeded", "containerStatuses": list{object{"name": taskContainer, "imageID": imageID}}}
}

// TestForeignDigest: workers got the digest that the image has in another repository, and could not pull it.
func TestForeignDigest(t *testing.T) {
	digest := "sha256:" + strings.Repeat("1", 64)
	for _, c := range []struct {
		repository string
		hasDigest  bool
		want       string
		wantProbes int
	}{
		{"docker.io/library/tools", true, "tools:1@" + digest, 1},
		{"docker-pullable://tools", true, "tools:1@" + digest, 1},
		{"other.test/tools", true, "tools:1@" + digest, 2},
		{"other.test/tools", false, "tools:1", 2},
	} {
		synctest.Test(t, func(t *testing.T) {
			probes := 0
			s := probeAPI(func(image string) object {
				if probes++; strings.Contains(image, "@") && !c.hasDigest {
					return object{"containerStatuses": list{object{"name": taskContainer,
						"state": object{"waiting": object{"reason": "ErrImagePull"}}}}}
				}
				return pulled(c.repository + "@" + digest)
			}).template()
			image, err := s.resolveImage(t.Context(), "tools:1", "")
			if image.Pinned != c.want || image.Digest != digest || probes != c.wantProbes {
				t.Errorf("%+v: got %+v and %v after %d probes", c, image, err, probes)
			}
			if again, err := s.resolveImage(t.Context(), "tools:1", ""); again.Pinned != c.want || probes != c.wantProbes+1 {
				t.Errorf("%+v: got %+v and %v after %d probes, want the same image after one more", c, again, err, probes)
			}
			worker, _ := json.Marshal(s.newWorker(&shapeSetup{image: image}))
			if got := strings.Contains(string(worker), `"imagePullPolicy":"Always"`); got == c.hasDigest {
				t.Errorf("%+v: got %s, want only a tag to be pulled always", c, worker)
			}
		})
	}
}
