package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"

	"github.com/sheaf-run/agent/api"
	"github.com/sheaf-run/agent/sheaf"
)

// maxAnswer bounds the size of another region's answer that this one reads itself: a plan, a token, or an error.
const maxAnswer = 1 << 20

// ask sends a request of this agent to another region, with the caller's token, and reads the answer. The context must
// have a deadline.
func (a *API) ask(ctx context.Context, region, method, path, secret string, header http.Header,
	body []byte) (status int, answer []byte, err error) {
	by, err := a.Regions.To(region)
	if err != nil {
		return 0, nil, err
	}
	r, err := http.NewRequestWithContext(ctx, method, "http://region"+path, bytes.NewReader(body))
	if err != nil {
		return 0, nil, fmt.Errorf("make a request for region %q: %w", region, err)
	}
	maps.Copy(r.Header, header)
	journeyOf(ctx).tell(r.Header)
	if len(body) > 0 {
		r.Header.Set("Content-Type", "application/json")
	}
	if secret != "" {
		r.Header.Set(api.HeaderToken, secret)
	}
	resp, err := by.RoundTrip(r)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	if answer, err = io.ReadAll(io.LimitReader(resp.Body, maxAnswer)); err != nil {
		return 0, nil, fmt.Errorf("read the answer of region %q: %w", region, err)
	}
	return resp.StatusCode, answer, nil
}

// saidBy returns the error that another region answered.
func saidBy(region string, status int, answer []byte) *sheaf.Error {
	said := new(Problem)
	if err := json.Unmarshal(answer, said); err != nil || said.Code == "" {
		return sheaf.Unavailable.Errorf("region %q answered %s", region, http.StatusText(status)).WithHint("try again")
	}
	return said.Code.Errorf("region %q: %s", region, said.Detail).WithField(said.Field).WithLimit(said.Limit).WithHint(said.Hint)
}
