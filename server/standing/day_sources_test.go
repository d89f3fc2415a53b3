package standing

import (
	"testing"

	"github.com/sheaf-run/agent/server/state"
	"github.com/sheaf-run/agent/sheaf"
)

func TestNamesSlice(t *testing.T) {
	day, shop := sheaf.Params{"day": "2026-12-02", "shop": "oslo"}, sheaf.Params{"shop": "oslo"}
	for _, tt := range []struct {
		source string
		values sheaf.Params
		want   bool
	}{
		{"s3://feeds/2026-12-02/", day, true},
		{"s3://feeds/year=2026/month=12/day=02/", day, true},
		{"s3://feeds/oslo/", day, false},
		{"s3://feeds/2026/12/", day, false},
		{"s3://feeds/oslo/", shop, true},
		{"s3://feeds/2026-12-02/", shop, false},
	} {
		if got := namesSlice(tt.source, state.NewSlice(tt.values, sheaf.CurrentDateRule)); got != tt.want {
			t.Errorf("%s for %v: got %v, want %v", tt.source, tt.values, got, tt.want)
		}
	}
}
