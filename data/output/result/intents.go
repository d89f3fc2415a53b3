package result

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io"
	"slices"

	"github.com/sheaf-run/agent/data/bucket"
	"github.com/sheaf-run/agent/data/output"
	"github.com/sheaf-run/agent/sheaf"
)

// intentsName is the object that lists, in JSON Lines, what is being uploaded and is in no manifest yet. Without it, nothing would ever
// delete what an interrupted upload has left.
const intentsName = ".sheaf-uploading"

// intent is a file that was about to be uploaded.
type intent struct {
	Name   string `json:"name"`
	Size   int64  `json:"size"`
	SHA256 string `json:"sha256,omitempty"` // unknown for a file of several parts

	etag string // of the object with that name and size, unless the previous manifest has it
}

func (u *uploader) readIntents(ctx context.Context) error {
	_, err := u.dest.Read(ctx, intentsName, func(body io.Reader) error {
		u.intents, u.hasIntents = map[string][]*intent{}, true
		for lines := json.NewDecoder(body); ; {
			in := new(intent)
			err := lines.Decode(in)
			_, isMalformed := errors.AsType[*json.SyntaxError](err)
			if _, isOther := errors.AsType[*json.UnmarshalTypeError](err); isOther || isMalformed || errors.Is(err, io.EOF) {
				return nil
			}
			if err != nil {
				return err
			}
			u.intents[in.Name] = append(u.intents[in.Name], in)
		}
	})
	if err != nil && sheaf.ClassOf(err) != sheaf.NotFound {
		return err
	}
	return nil
}

// writeIntents records what uploadFiles will upload, together with the earlier intents whose objects exist.
func (u *uploader) writeIntents(ctx context.Context) error {
	var data bytes.Buffer
	lines := json.NewEncoder(&data)
	err := u.w.eachLine(func(l *output.Line) error {
		name := u.w.destPath(&l.File, l.Path)
		o, err := describe(l)
		if err != nil || u.previous[name].isKept(o) {
			return err
		}
		if o.parts != "" {
			o.sha256 = ""
		}
		return lines.Encode(intent{Name: name, Size: o.size, SHA256: o.sha256})
	})
	if err != nil || data.Len() == 0 {
		return err
	}
	for _, intents := range u.intents {
		for _, in := range intents {
			if in.etag != "" {
				_ = lines.Encode(in) // strings and numbers
			}
		}
	}
	u.hasIntents = true
	_, err = u.dest.Put(ctx, bucket.Object{Name: intentsName, Size: int64(data.Len()),
		Open: func() (io.ReadCloser, error) { return io.NopCloser(bytes.NewReader(data.Bytes())), nil }})
	return err
}

// deleteOrphan deletes an object that this result lacks, if it has the content of one of its intents. Without a digest, it only
// reports the object.
func (u *uploader) deleteOrphan(ctx context.Context, name string, intents []*intent) error {
	intents = slices.DeleteFunc(intents, func(in *intent) bool { return in.etag == "" })
	if len(intents) == 0 {
		return nil
	}
	if !slices.ContainsFunc(intents, func(in *intent) bool { return in.SHA256 != "" }) {
		u.mu.Lock()
		defer u.mu.Unlock()
		if u.w.sum.Orphans++; u.w.sum.Orphans == 1 || name < u.w.sum.FirstOrphan {
			u.w.sum.FirstOrphan = name
		}
		return nil
	}
	var digest string
	_, err := u.dest.Read(ctx, name, func(body io.Reader) error {
		sum := sha256.New()
		_, err := io.Copy(sum, body)
		digest = hex.EncodeToString(sum.Sum(nil))
		return err
	})
	switch {
	case err != nil && sheaf.ClassOf(err) == sheaf.NotFound:
		return nil
	case err != nil, !slices.ContainsFunc(intents, func(in *intent) bool { return in.SHA256 == digest }):
		return err
	}
	_, err = u.dest.Delete(ctx, name, (&object{etag: intents[0].etag, size: intents[0].Size}).has)
	return err
}

func (u *uploader) deleteIntents(ctx context.Context) error {
	if u.hasIntents {
		_, _ = u.dest.Delete(ctx, intentsName, func(string, int64) bool { return true }) // the manifest overrides it
	}
	return nil
}
