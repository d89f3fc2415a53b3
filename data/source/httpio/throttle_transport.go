package httpio

import "net/http"

// Transport wraps base for a library that retries by itself. Each request waits for its permit. A rejection is returned
// only after the pause, so that the library signs the next attempt with the current time.
func (h *Throttle) Transport(base http.RoundTripper) http.RoundTripper {
	return &throttledTransport{h, base}
}

type throttledTransport struct {
	throttle *Throttle
	base     http.RoundTripper
}

func (t *throttledTransport) RoundTrip(req *http.Request) (*http.Response, error) {
	ctx, name := req.Context(), req.URL.Host
	permit, err := t.throttle.Acquire(ctx, name)
	if err != nil {
		if req.Body != nil {
			_ = req.Body.Close() // as a RoundTripper must
		}
		return nil, err
	}
	resp, err := t.base.RoundTrip(req)
	if err != nil {
		permit.Release(nil)
		return nil, err
	}
	if permit.Release(resp) {
		if err := t.throttle.waitForPause(ctx, name); err != nil {
			_ = resp.Body.Close()
			return nil, err
		}
	}
	return resp, nil
}
