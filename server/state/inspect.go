package state

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"

	"github.com/sheaf-run/agent/sheaf"
)

// Summary describes the contents of a snapshot, without its rows.
type Summary struct {
	Index    uint64    `json:"index"` // of the last entry applied
	TimeMs   int64     `json:"time"`  // cluster time, Unix ms
	Cluster  Cluster   `json:"cluster"`
	Level    uint32    `json:"level,omitempty"`
	Runs     int       `json:"runs"`
	Nodes    int       `json:"nodes"`
	Sections []Section `json:"sections"` // by kind, in the order of first appearance

	// Federation is the name of the region in its federation, or "". Only its nodes record that.
	Federation string `json:"federation,omitempty"`
}

// Section summarizes all sections of one kind.
type Section struct {
	Kind  string `json:"kind"`
	Count int    `json:"count"`
	Bytes int64  `json:"bytes"`
}

// kindNames maps the kinds of sections to readable names.
var kindNames = map[byte]string{
	kindMeta: "meta", kindNode: "nodes", kindRun: "runs", kindPage: "partitions", kindChunk: "manifests",
	kindBackup: "backups", kindCarryover: "carryovers", kindTombstone: "tombstones", kindJoinToken: "join_tokens", kindUpload: "uploads",
	kindPool: "pools", kindUsage: "usage", kindRows: "rows", kindNotification: "notifications",
	kindSecret: "secrets", kindStanding: "standing", kindPolicy: "acl_policies", kindToken: "acl_tokens", kindNamespace: "namespaces",
	kindMember: "members", kindClusterToken: "cluster_tokens", kindSlice: "slices",
}

// Inspect reads a whole snapshot and summarizes it. It counts sections of unknown kinds too, and verifies every
// checksum.
func Inspect(r io.Reader) (Summary, error) {
	f := &frameReader{r: bufio.NewReaderSize(r, 1<<20)}
	if err := f.header(); err != nil {
		return Summary{}, fmt.Errorf("inspect: %w", err)
	}
	var s Summary
	indexByKind := map[byte]int{}
	for {
		kind, data, err := f.section()
		if err != nil {
			return s, fmt.Errorf("inspect: %w", err)
		}
		switch kind {
		case kindEnd:
			if len(data) != 8 || binary.LittleEndian.Uint64(data) != f.count-1 {
				return s, fmt.Errorf("inspect: %w: sections are missing", ErrCorrupt)
			}
			return s, nil
		case kindMeta:
			var m meta
			if err := json.Unmarshal(data, &m); err != nil {
				return s, fmt.Errorf("inspect: %w: %w", ErrCorrupt, err)
			}
			s.Index, s.TimeMs, s.Cluster, s.Level = m.Index, m.TimeMs, m.Cluster, m.Level
		case kindRun:
			s.Runs++
		case kindNode:
			s.Nodes++
			var n Node
			if s.Federation == "" && json.Unmarshal(data, &n) == nil && !sheaf.IsRegionNode(n.ID) {
				s.Federation = n.Attributes[sheaf.FederationAttribute]
			}
		}
		i, ok := indexByKind[kind]
		if !ok {
			i = len(s.Sections)
			indexByKind[kind] = i
			name := kindNames[kind]
			if name == "" {
				name = fmt.Sprintf("kind %d", kind)
			}
			s.Sections = append(s.Sections, Section{Kind: name})
		}
		s.Sections[i].Count++
		s.Sections[i].Bytes += int64(len(data))
	}
}
