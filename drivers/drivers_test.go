package drivers_test

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/sheaf-run/agent/drivers"
	"github.com/sheaf-run/agent/sheaf"
)

func TestWindowEnforcesLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var w drivers.Window
		ctx, cancel := context.WithCancel(t.Context())
		if err := w.Take(ctx, drivers.MaxUnacknowledged-10); err != nil {
			t.Fatal(err)
		}
		if err := w.Take(ctx, 10); err != nil {
			t.Fatal(err)
		}
		taken := make(chan error, 1)
		take := func() { taken <- w.Take(ctx, 100) }
		go take()
		synctest.Wait()
		w.Ack(99)
		synctest.Wait()
		select {
		case <-taken:
			t.Fatal("Take(100) succeeded with 99 bytes free, want it to block")
		default:
		}
		w.Ack(1)
		if err := <-taken; err != nil {
			t.Fatal(err)
		}
		go take()
		synctest.Wait()
		cancel()
		if err := <-taken; !errors.Is(err, context.Canceled) {
			t.Errorf("Take after cancel: got %v, want context.Canceled", err)
		}
		ctx = t.Context()
		go take()
		synctest.Wait()
		w.Open()
		if err := <-taken; err != nil {
			t.Error(err)
		}
		w.Ack(1 << 40) // more than was taken
		if err := w.Take(ctx, 5*drivers.MaxUnacknowledged); err != nil {
			t.Error(err)
		}
	})
}

func TestDecodeConfigNamesTheArgument(t *testing.T) {
	var c struct {
		Args []string `json:"args"`
	}
	tests := []struct{ config, field, wantMsg string }{
		{`{"args":"one"}`, "config.args", "string"},
		{`{"argv":["one"]}`, "config", "argv"},
		{`{`, "config", "EOF"},
		{`[]`, "config", "array"},
	}
	for _, tt := range tests {
		err := drivers.DecodeConfig("exec", []byte(tt.config), &c)
		e, ok := errors.AsType[*sheaf.Error](err)
		if !ok || e.Class != sheaf.Invalid || e.Field != tt.field || !strings.Contains(e.Error(), tt.wantMsg) ||
			!strings.Contains(e.Error(), `"exec"`) {
			t.Errorf("%s: %#v (%v), want field %s and %q", tt.config, err, err, tt.field, tt.wantMsg)
		}
	}
	if err := drivers.DecodeConfig("exec", nil, &c); err != nil {
		t.Errorf("no config at all: %v", err)
	}
}

// TestDecodeConfigKeepsBytes: a string that is not UTF-8 comes through, wherever it stands.
func TestDecodeConfigKeepsBytes(t *testing.T) {
	var c struct {
		Command string            `json:"command"`
		Args    []string          `json:"args"`
		Labels  map[string]string `json:"labels"`
		Any     any               `json:"any"`
	}
	config := "{\"command\":\"caf\xe9\\n\",\"args\":[\"\U000f00e9\",\"\xff\xfe\ufffd\",\"plain\"]," +
		"\"labels\":{\"k\xe9\":\"v\xe8\"},\"any\":\"\xe7\"}"
	if err := drivers.DecodeConfig("exec", []byte(config), &c); err != nil {
		t.Fatal(err)
	}
	if c.Command != "caf\xe9\n" || !slices.Equal(c.Args, []string{"\U000f00e9", "\xff\xfe\ufffd", "plain"}) ||
		c.Labels["k\xe9"] != "v\xe8" || c.Any != "\xe7" {
		t.Errorf("got %q, want all bytes unchanged", c)
	}
}
