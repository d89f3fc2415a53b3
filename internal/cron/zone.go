package cron

import (
	"archive/zip"
	"bufio"
	_ "embed" // for the time zone database
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"
	"time"
)

// Go's own copy of the database, time/tzdata, serves only machines that have none, however old theirs is.
// `make time-zones` refreshes this one.
var (
	//go:embed zoneinfo.zip
	builtInZones string
	//go:embed zoneinfo.version
	builtInVersion string
)

// timeZones is the newer of the machine's time zone database and the built-in one.
var timeZones = sync.OnceValue(func() *zoneDatabase { return newZoneDatabase(os.DirFS("/usr/share/zoneinfo")) })

// zoneDatabase loads time zones by name.
type zoneDatabase struct {
	sources []fs.FS // the preferred one first
	loaded  sync.Map
}

func newZoneDatabase(machine fs.FS) *zoneDatabase {
	builtIn, err := zip.NewReader(strings.NewReader(builtInZones), int64(len(builtInZones)))
	if err != nil {
		panic("cron: the built-in time zones are corrupt: " + err.Error())
	}
	if zoneVersion(machine) > strings.TrimSpace(builtInVersion) {
		return &zoneDatabase{sources: []fs.FS{machine, builtIn}}
	}
	return &zoneDatabase{sources: []fs.FS{builtIn, machine}}
}

// zoneVersion returns the release of a machine's database, such as "2025b", or "" if it does not name one.
func zoneVersion(machine fs.FS) string {
	for _, name := range []string{"tzdata.zi", "+VERSION"} {
		f, err := machine.Open(name)
		if err != nil {
			continue
		}
		line, _ := bufio.NewReader(f).ReadString('\n') // the last line may have no end
		_ = f.Close()
		if version := strings.TrimSpace(strings.TrimPrefix(line, "# version ")); strings.HasPrefix(version, "2") {
			return version
		}
	}
	return ""
}

// load returns the zone with a name of the IANA database; "" is UTC.
func (d *zoneDatabase) load(name string) (*time.Location, error) {
	if name == "" || name == "UTC" {
		return time.UTC, nil
	}
	if zone, ok := d.loaded.Load(name); ok {
		return zone.(*time.Location), nil
	}
	for _, source := range d.sources {
		data, err := fs.ReadFile(source, name)
		if err != nil {
			continue
		}
		if zone, err := time.LoadLocationFromTZData(name, data); err == nil {
			d.loaded.Store(name, zone)
			return zone, nil
		}
	}
	return nil, fmt.Errorf("unknown time zone %q", name)
}
