package notify

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

// chatService behaves like the incoming webhook of a chat service.
type chatService struct {
	field        string         // that it shows
	limit        int            // in UTF-16 units
	missing      string         // its response without the field
	activeInCode *regexp.Regexp // what it interprets even in inline code
}

var chatServices = map[string]chatService{
	"slack": {"text", 4000, "no_text", regexp.MustCompile(`[<>]|&(amp|lt|gt);`)},
	"discord": {"content", 2000, `{"message": "Cannot send an empty message", "code": 50006}`,
		regexp.MustCompile(`@everyone|@here|<[@#]`)},
	"mattermost": {"text", 4000, `{"message":"No text specified."}`, regexp.MustCompile(`<.*>|@\w`)},
	"teams":      {"text", 28_000 / 3, "Summary or Text is required.", regexp.MustCompile(`<|&#?\w+;`)},
}

var (
	inlineCode = regexp.MustCompile("`[^`\n]*[^`\n\\\\]`")
	plainWords = regexp.MustCompile(`^[A-Za-z ,:]*$`)
)

// markup returns what the service would interpret in a text, besides inline code.
func (s chatService) markup(text string) string {
	if outside := inlineCode.ReplaceAllString(text, ""); !plainWords.MatchString(outside) {
		return outside
	}
	return s.activeInCode.FindString(text)
}

func (s chatService) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var body map[string]any
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil || r.Header.Get("Content-Type") != "application/json" {
		http.Error(w, "invalid_payload", http.StatusBadRequest)
		return
	}
	switch text, _ := body[s.field].(string); {
	case text == "":
		http.Error(w, s.missing, http.StatusBadRequest)
	case len(utf16.Encode([]rune(text))) > s.limit:
		http.Error(w, "too long", http.StatusBadRequest)
	case s.markup(text) != "": // the real service would accept it
		http.Error(w, "interpreted "+s.markup(text), http.StatusTeapot)
	}
}

var hostileTexts = []string{
	"", " ", "\x1a", "exit code 1", "@everyone @here @channel @all", "<!channel> <@U123> <@&4> <https://a.example|b> <at>Ann</at>",
	"` @here ` ``` *a*",
	"a\n# title\n> quote", "[a](https://a.example) ![b](c) :tada: ~d~ ||e||", "&lt;!here&gt; &#64;all", `ends in \`, "\u202e\x00\xff",
	strings.Repeat("@", 1024), strings.Repeat("😀", 3000), strings.Repeat("<", 1024),
}

// TestChatServices: a pasted URL of a chat service gets a message, in which the user's text is only text.
func TestChatServices(t *testing.T) {
	p := poster(t, "http://127.0.0.1:*")
	for name, service := range chatServices {
		receiver := httptest.NewServer(service)
		for _, s := range hostileTexts {
			n := *sample
			n.Job, n.Namespace = "_"+strings.Repeat("j", 62)+"_", strings.Repeat("n", 64)
			n.Run, n.Message = sheaf.RunID(strings.Repeat("r", 64)), s
			n.Params = &sheaf.Params{"day": s}
			if err := p.Post(t.Context(), secret(receiver.URL), sheaf.Secret{}, Message(state.Cluster{}, "", &n), time.Now()); err != nil {
				t.Errorf("%s, message %.40q: got %v, want it shown as text", name, s, err)
			}
		}
		receiver.Close()
	}
}

func FuzzChatText(f *testing.F) {
	for _, s := range hostileTexts {
		f.Add(s)
	}
	f.Fuzz(func(t *testing.T, message string) {
		s := chatText(sheaf.Notification{Event: "failed", Job: "j", Namespace: "default", Message: message})
		for name, service := range chatServices {
			if got := service.markup(s); got != "" || len(s) > service.limit {
				t.Errorf("%s: got markup %q in %d bytes, want none", name, got, len(s))
			}
		}
	})
}

// TestBodyKeepsItsFields: receivers written for earlier versions read these fields.
func TestBodyKeepsItsFields(t *testing.T) {
	n := *sample
	n.Message = "<a> @b"
	m := Message(state.Cluster{Region: "here"}, "", &n)
	b, err := encode(m)
	before, _ := json.Marshal(m)
	const added = `,"text":"%[1]s","content":"%[1]s","allowed_mentions":{"parse":[]}}`
	want := string(before[:len(before)-1]) + fmt.Sprintf(added, "Job `thumbs` failed, run `thumbs-1`: `‹a› @\u200bb`")
	if err != nil || string(b) != want || m.Message != n.Message {
		t.Errorf("got %s (%v), want %s", b, err, want)
	}
}

// TestResponses: the error quotes the receiver's reason, never its URL, and carries Retry-After.
func TestResponses(t *testing.T) {
	now := time.Date(2026, 12, 1, 12, 0, 0, 0, time.UTC)
	p := poster(t, "http://127.0.0.1:*")
	for _, c := range []struct {
		retryAfter, body string
		want             StatusError
	}{
		{"", "no_text\n", StatusError{Status: 400, Reason: "no_text"}},
		{"", chatServices["discord"].missing, StatusError{Status: 400, Reason: "Cannot send an empty message"}},
		{"", `{"error":{"code":"x","message":"expired"}}`, StatusError{Status: 401, Reason: "expired"}},
		{"", "Cannot POST /T0/very-SECRET?sig=a%2Bb+cdef or a+b cdef",
			StatusError{Status: 404, Reason: "Cannot POST /T0/…?sig=… or a+b …"}},
		{"", "<html>very-secret</html>", StatusError{Status: 502}},
		{"120", "", StatusError{Status: 429, RetryAfter: 2 * time.Minute}},
		{"0.5", "", StatusError{Status: 429, RetryAfter: time.Second / 2}},
		{"1e30", "", StatusError{Status: 429, RetryAfter: maxAge}},
		{"NaN", "", StatusError{Status: 429}},
		{now.Add(time.Hour).Format(http.TimeFormat), "", StatusError{Status: 503, RetryAfter: time.Hour}},
	} {
		receiver := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", c.retryAfter)
			w.Header().Set("Date", now.Format(http.TimeFormat))
			w.WriteHeader(c.want.Status)
			_, _ = io.WriteString(w, c.body)
		}))
		err := p.Post(t.Context(), secret(receiver.URL+"/T0/very-secret?sig=a%2Bb+cdef"), sheaf.Secret{}, sheaf.Notification{}, now)
		if got := new(StatusError); !errors.As(err, &got) || *got != c.want {
			t.Errorf("%q: got %#v, want %#v", c.body, err, c.want)
		}
		receiver.Close()
	}
}

func FuzzReason(f *testing.F) {
	f.Add([]byte(`{"message":"no /very-secret"}`))
	f.Fuzz(func(t *testing.T, body []byte) {
		if got := responseReason(body, &url.URL{Path: "/very-secret"}); strings.Contains(got, "very-secret") ||
			len(got) > maxReason+len("…") {
			t.Errorf("got %q, want a short text without the path", got)
		}
	})
}

// TestUnpaddedKey: the libraries of Standard Webhooks decode a key with or without its padding.
func TestUnpaddedKey(t *testing.T) {
	want := Sign([]byte("four"), "id", 1, nil)
	for _, key := range []string{"whsec_Zm91cg==", "whsec_Zm91cg"} {
		if got := Sign([]byte(key), "id", 1, nil); got != want {
			t.Errorf("%s: got %s, want %s", key, got, want)
		}
	}
}

// Chats show only the text, so a success with tolerated failures looked complete.
func TestChatTextCountsToleratedFailures(t *testing.T) {
	m := sheaf.Notification{Event: sheaf.NotifySucceeded, Job: "j", Run: "r", Counts: &sheaf.PartitionCounts{Total: 2, Failed: 1}}
	if got, want := chatText(m), "(1 of 2 partitions failed)"; !strings.Contains(got, want) {
		t.Errorf("got %q, want %q in it", got, want)
	}
}
