package jobspec

import (
	"reflect"
	"strings"
	"testing"

	"github.com/sheaf-run/agent/sheaf"
)

// TestNumbersHaveRanges: the error for an invalid number names its range, so a field without one crashed the JSON decoder.
func TestNumbersHaveRanges(t *testing.T) {
	var visit func(path string, typ reflect.Type)
	visit = func(path string, typ reflect.Type) {
		_, hasIntRange := intRanges[strings.TrimPrefix(path, "reduce.")]
		_, hasSizeRange := sizeRanges[strings.TrimPrefix(path, "reduce.")]
		switch {
		case typ == reflect.TypeFor[int]() && !hasIntRange, typ == reflect.TypeFor[sheaf.Size]() && !hasSizeRange:
			t.Errorf("%s has no range", path)
		case typ.Kind() == reflect.Pointer, typ.Kind() == reflect.Slice:
			visit(path, typ.Elem())
		case typ.Kind() == reflect.Struct && strings.Count(path, ".") < 8: // combinations nest without end
			for field := range typ.Fields() {
				name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
				if name != "" && name != "-" {
					visit(strings.TrimPrefix(path+"."+name, "."), field.Type)
				}
			}
		}
	}
	visit("", reflect.TypeFor[sheaf.Job]())
}
