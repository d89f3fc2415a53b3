package httpapi_test

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/sheaf-run/agent/agent/httpapi"
	"github.com/sheaf-run/agent/api"
)

// endpointRecorder records which endpoints were called, and with which query parameters.
type endpointRecorder struct {
	t    *testing.T
	rows map[string]httpapi.Row // by pattern
	mux  *http.ServeMux

	mu      sync.Mutex
	callers map[string][]string // pattern: methods of the client
	current string
}

// ServeHTTP always sends an empty response. The test ignores the client's results.
func (a *endpointRecorder) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if rest, ok := strings.CutPrefix(r.URL.Path, "/v1/region/eu/"); !ok {
		a.t.Errorf("Client.%s requests %s, which is not in its region", a.current, r.URL.Path)
	} else if r.URL.Path = "/v1/" + rest; rest == "livez" || rest == "readyz" {
		r.URL.Path = "/" + rest
	}
	_, pattern := a.mux.Handler(r)
	a.mu.Lock()
	defer a.mu.Unlock()
	row, ok := a.rows[pattern]
	if !ok {
		a.t.Errorf("Client.%s requests %s %s, which is not an endpoint", a.current, r.Method, r.URL.Path)
		return
	}
	if !slices.Contains(a.callers[pattern], a.current) {
		a.callers[pattern] = append(a.callers[pattern], a.current)
	}
	known := []string{"namespace", "region", "stale"}
	for _, p := range row.Operation.Parameters {
		if p.In == "query" {
			known = append(known, p.Name)
		}
	}
	for name := range r.URL.Query() {
		if !slices.Contains(known, name) {
			a.t.Errorf("Client.%s sends %s ?%s=, which %s does not take (it takes %s)",
				a.current, pattern, name, row.Path, strings.Join(known, ", "))
		}
	}
	if _, err := io.Copy(io.Discard, r.Body); err != nil {
		a.t.Error(err)
	}
}

// TestClientHasEveryEndpoint calls every method of the Go client with made-up arguments. It fails if none of them calls
// an endpoint of the table, or if one calls an unknown endpoint.
func TestClientHasEveryEndpoint(t *testing.T) {
	a := &endpointRecorder{t: t, rows: map[string]httpapi.Row{}, mux: http.NewServeMux(), callers: map[string][]string{}}
	for _, row := range httpapi.Table() {
		pattern := row.Method + " " + row.Path
		a.rows[pattern] = row
		a.mux.Handle(pattern, http.NotFoundHandler())
	}
	s := httptest.NewServer(a)
	defer s.Close()
	c, err := api.New(api.Config{Address: s.URL, Namespace: "team", Region: "eu"})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	v := reflect.ValueOf(c)
	for i := range v.NumMethod() {
		m := v.Type().Method(i)
		if m.Name == "Close" || m.Name == "Address" {
			continue
		}
		a.mu.Lock()
		a.current = m.Name
		a.mu.Unlock()
		call(t, v.Method(i))
	}
	for _, row := range httpapi.Table() {
		// Forms are for programs without a client.
		if pattern := row.Method + " " + row.Path; len(a.callers[pattern]) == 0 && pattern != "PUT /v1/jobs/parse" {
			t.Errorf(
				"no method of api.Client calls %s: add one, or extend sample() if it cannot build the arguments",
				pattern)
		}
	}
}

// call calls a method and consumes its result.
func call(t *testing.T, m reflect.Value) {
	var args []reflect.Value
	for i := range m.Type().NumIn() {
		if m.Type().IsVariadic() && i == m.Type().NumIn()-1 {
			break
		}
		args = append(args, sample(t, m.Type().In(i), 0))
	}
	for _, out := range m.Call(args) {
		if closer, ok := out.Interface().(io.Closer); ok && !out.IsNil() {
			closer.Close()
		}
		if out.Kind() == reflect.Func && out.Type().CanSeq2() {
			for range out.Seq2() {
			}
		}
	}
}

// sample returns a non-zero value, so that the client sends every option.
func sample(t *testing.T, typ reflect.Type, depth int) reflect.Value {
	v := reflect.New(typ).Elem()
	if depth > 3 {
		return v
	}
	switch typ.Kind() {
	case reflect.String:
		v.SetString("x")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int, reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(1)
	case reflect.Uint, reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(1)
	case reflect.Struct:
		for i := range typ.NumField() {
			if f := typ.Field(i); f.IsExported() {
				v.Field(i).Set(sample(t, f.Type, depth+1))
			}
		}
	case reflect.Pointer:
		v.Set(reflect.New(typ.Elem()))
		v.Elem().Set(sample(t, typ.Elem(), depth+1))
	case reflect.Slice:
		if typ.Elem().Kind() != reflect.Uint8 && typ.Elem().Kind() != reflect.Interface {
			v.Set(reflect.Append(v, sample(t, typ.Elem(), depth+1)))
		}
	case reflect.Func:
		v.Set(reflect.MakeFunc(typ, func([]reflect.Value) []reflect.Value {
			var out []reflect.Value
			for i := range typ.NumOut() {
				out = append(out, reflect.Zero(typ.Out(i)))
			}
			return out
		}))
	case reflect.Interface:
		switch typ {
		case reflect.TypeFor[context.Context]():
			ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second) // some methods retry after an empty response
			t.Cleanup(cancel)
			v.Set(reflect.ValueOf(ctx))
		case reflect.TypeFor[io.Reader]():
			v.Set(reflect.ValueOf(strings.NewReader("x")))
		case reflect.TypeFor[io.Writer]():
			v.Set(reflect.ValueOf(io.Discard))
		}
	}
	return v
}
