package agent

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"

	"github.com/sheaf-run/agent/sheaf"
)

// expandHome replaces the ~ of "~/…" by the home directory in all settings below v. Only paths can begin like that. Maps
// hold the user's own strings, and stay.
func expandHome(v reflect.Value) error {
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			return expandHome(v.Elem())
		}
	case reflect.Struct:
		for field, value := range v.Fields() {
			if field.Tag.Get("hcl") == "" {
				continue
			}
			if err := expandHome(value); err != nil {
				return err
			}
		}
	case reflect.Slice:
		for _, item := range v.Seq2() {
			if err := expandHome(item); err != nil {
				return err
			}
		}
	case reflect.String:
		path := v.String()
		if path != "~" && !strings.HasPrefix(path, "~/") {
			return nil
		}
		home, err := os.UserHomeDir()
		if err != nil {
			return sheaf.Invalid.New("expand ~ in " + path).WithCause(err).WithField("config").WithHint("write an absolute path")
		}
		v.SetString(filepath.Join(home, path[1:]))
	}
	return nil
}
