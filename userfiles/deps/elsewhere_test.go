package deps

import "testing"

func TestReadUse(t *testing.T) {
	scope := &Scope{Dir: "/data", Home: "/home/a"}
	for name, want := range map[string]Use{
		"/home/a/.cache/hub/model":                     InEnvironment | Optional,
		"/data/.cache/table":                           InEnvironment | Optional,
		"/usr/lib/python3/dist-packages/yaml/load.py":  InEnvironment,
		"/usr/lib/python3/dist-packages/yaml/_yaml.so": InEnvironment,
		"/etc/ImageMagick-6/policy.xml":                InEnvironment,
		"/home/a/.cache/huggingface/token":             0,
		"/home/a/.cache/x/__pycache__/a.pyc":           0,
		"/usr/lib/x86_64-linux-gnu/libz.so.1.2.13":     0,
		"/usr/lib/locale/locale-archive":               0,
		"/var/cache/fontconfig/a":                      0,
		"/etc/ld.so.cache":                             0,
		"/etc/ssl/certs/ca-certificates.crt":           0,
		"/proc/cpuinfo":                                0,
		"/usr/local/share/table":                       0, // it counts in any case
	} {
		if got := scope.ReadUse(name, true); got != want {
			t.Errorf("%s: got %b, want %b", name, got, want)
		}
		if got := scope.ReadUse(name, false); got != 0 && want&Optional == 0 {
			t.Errorf("%s: got %b on another machine, want 0", name, got)
		}
	}
}
