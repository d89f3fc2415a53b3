package federation

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/sheaf-run/agent/internal/durable"
	"github.com/sheaf-run/agent/sheaf"
)

// maxKnownFileBytes limits the size of the file with the known regions.
const maxKnownFileBytes = 1 << 20

// knownRegion is a region in the file that outlives restarts. A restarted server finds its regions there, also while
// they cannot be reached. Clusters and certificates are not in it: the first contact shows them.
type knownRegion struct {
	Name    string            `json:"name"`
	Heard   time.Time         `json:"heard"`
	Servers map[string]string `json:"servers"` // addresses by name
}

// loadKnown adds the regions in the file, which other servers must confirm.
func (f *Federation) loadKnown() error {
	if f.conf.KnownFile == "" {
		return nil
	}
	info, err := os.Stat(f.conf.KnownFile)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	var list []knownRegion
	if err == nil && info.Size() > maxKnownFileBytes {
		err = fmt.Errorf("it has %d bytes, more than %d", info.Size(), maxKnownFileBytes)
	}
	if err == nil {
		var data []byte
		if data, err = os.ReadFile(f.conf.KnownFile); err == nil {
			err = json.Unmarshal(data, &list)
		}
	}
	if err != nil {
		return sheaf.Invalid.Errorf("read the known regions in %q", f.conf.KnownFile).WithCause(err).WithField("federation").
			WithHint("remove the file; the regions in join are found again")
	}
	for _, k := range list[:min(len(list), maxRegions)] {
		if sheaf.CheckName("region", k.Name) != nil || f.regions[k.Name] != nil && k.Name != f.conf.Name {
			continue
		}
		r := f.regions[k.Name]
		if r == nil {
			r = &region{name: k.Name, lastContact: k.Heard, servers: map[string]*server{}}
			f.regions[k.Name] = r
		}
		for name, address := range k.Servers {
			if sheaf.CheckName("server", name) != nil || !dialable(address) || r.servers[name] != nil || len(r.servers) >= maxServers {
				continue
			}
			r.servers[name] = newServer(name, address)
		}
	}
	return nil
}

// saveKnown writes the known regions to the file.
func (f *Federation) saveKnown() {
	if f.conf.KnownFile == "" {
		return
	}
	list := []knownRegion{}
	for _, r := range f.List() {
		k := knownRegion{Name: r.Name, Heard: r.LastContact, Servers: map[string]string{}}
		for _, s := range r.Servers {
			if s.Address != f.address {
				k.Servers[s.Name] = s.Address
			}
		}
		list = append(list, k)
	}
	if err := replaceFile(f.conf.KnownFile, list); err != nil {
		f.log.Warn("cannot store the known regions; after a restart, only those in join are found", "error", err)
	}
}

// replaceFile replaces a file with the JSON form of v, atomically.
func replaceFile(path string, v any) error {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return err
	}
	if err := durable.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return durable.WriteFile(path, append(data, '\n'))
}
