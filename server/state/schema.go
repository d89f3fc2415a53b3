package state

import (
	"encoding/binary"
	"fmt"

	"github.com/hashicorp/go-memdb"

	"github.com/sheaf-run/agent/sheaf"
)

// The tables and their indexes.
const (
	tableRuns          = "runs"
	tableNodes         = "nodes"
	tableBackups       = "backups"
	tableCarryovers    = "carryovers"
	tableTombstones    = "tombstones"
	tableTouched       = "touched"
	tableSecrets       = "secrets"
	tablePolicies      = "policies"
	tableTokens        = "tokens"
	tableJoinTokens    = "join_tokens"
	tableMembers       = "members"
	tableClusterTokens = "cluster_tokens"
	tablePools         = "pools"
	tableNamespaces    = "namespaces"
	tableStanding      = "standing"
	tableNotifications = "notices"
	tableUploads       = "uploads"
	tableUsage         = "usage"

	byID     = "id"
	byLive   = "live"   // unfinished runs, in order of creation
	byWaits  = "waits"  // unfinished runs that wait for others, in order of creation
	byJob    = "job"    // runs by namespace, name and creation
	byNumber = "number" // nodes
	byName   = "name"   // nodes by name and ID, without the rows of regions
	bySecret = "secret" // tokens by the digest of their secret
	byNext   = "next"   // standing jobs by their next start
)

// keyFunc builds an index from a function that returns a row's key. If it returns false, the index leaves the row out.
type keyFunc[T any] func(T) ([]byte, bool)

// FromObject implements memdb.SingleIndexer.
func (k keyFunc[T]) FromObject(row any) (bool, []byte, error) {
	b, ok := k(row.(T))
	if !ok {
		return false, nil, nil // with a key, memdb would keep the old entry in the index
	}
	return true, b, nil
}

// FromArgs implements memdb.Indexer. The argument is the key itself.
func (k keyFunc[T]) FromArgs(args ...any) ([]byte, error) {
	b, ok := args[0].([]byte)
	if !ok {
		return nil, fmt.Errorf("index argument is a %T", args[0])
	}
	return b, nil
}

// PrefixFromArgs implements memdb.PrefixIndexer.
func (k keyFunc[T]) PrefixFromArgs(args ...any) ([]byte, error) { return k.FromArgs(args...) }

// nameKey ends a key with a zero byte, so that no key is a prefix of another. Names contain no zero bytes.
func nameKey[S ~string](s S) []byte { return append([]byte(s), 0) }

func jobKey(namespace, name string) []byte { return append(nameKey(namespace), nameKey(name)...) }

func backupKey(run sheaf.RunID, partition uint32) []byte {
	return binary.BigEndian.AppendUint32(nameKey(run), partition)
}

func numberKey(n uint32) []byte { return binary.BigEndian.AppendUint32(nil, n) }

func newDB() *memdb.MemDB {
	index := func(name string, i memdb.Indexer, optional bool) *memdb.IndexSchema {
		return &memdb.IndexSchema{Name: name, Unique: true, AllowMissing: optional, Indexer: i}
	}
	table := func(name string, indexes ...*memdb.IndexSchema) *memdb.TableSchema {
		t := &memdb.TableSchema{Name: name, Indexes: map[string]*memdb.IndexSchema{}}
		for _, i := range indexes {
			t.Indexes[i.Name] = i
		}
		return t
	}
	db, err := memdb.NewMemDB(&memdb.DBSchema{Tables: map[string]*memdb.TableSchema{
		tableRuns: table(tableRuns,
			index(byID, keyFunc[*Run](func(r *Run) ([]byte, bool) { return nameKey(r.ID), true }), false),
			index(byLive, keyFunc[*Run](func(r *Run) ([]byte, bool) {
				return binary.BigEndian.AppendUint64(nil, r.Created), !r.Status.Terminal()
			}), true),
			index(byWaits, keyFunc[*Run](func(r *Run) ([]byte, bool) {
				return binary.BigEndian.AppendUint64(nil, r.Created), len(r.WaitsFor) > 0 && !r.Status.Terminal()
			}), true),
			index(byJob, keyFunc[*Run](func(r *Run) ([]byte, bool) {
				return binary.BigEndian.AppendUint64(jobKey(r.Job.Namespace, r.Job.Name), r.Created), true
			}), false),
		),
		tableNodes: table(tableNodes,
			index(byID, keyFunc[*Node](func(n *Node) ([]byte, bool) { return nameKey(n.ID), true }), false),
			index(byName, keyFunc[*Node](func(n *Node) ([]byte, bool) { return append(nameKey(n.Name), nameKey(n.ID)...), n.Remote == "" }),
				true),
			index(byNumber, keyFunc[*Node](func(n *Node) ([]byte, bool) { return numberKey(n.Number), true }), false),
		),
		tableBackups: table(tableBackups,
			index(byID, keyFunc[*Backup](func(b *Backup) ([]byte, bool) { return backupKey(b.Run, b.Partition), true }), false),
		),
		tableCarryovers: table(tableCarryovers,
			index(byID, keyFunc[*Carryover](func(c *Carryover) ([]byte, bool) { return backupKey(c.Run, c.Partition), true }), false),
		),
		tablePolicies: table(tablePolicies,
			index(byID, keyFunc[*Policy](func(p *Policy) ([]byte, bool) { return nameKey(p.Name), true }), false),
		),
		tableTokens: table(tableTokens,
			index(byID, keyFunc[*Token](func(t *Token) ([]byte, bool) { return nameKey(t.Accessor), true }), false),
			index(bySecret, keyFunc[*Token](func(t *Token) ([]byte, bool) { return t.Secret[:], true }), false),
		),
		tablePools: table(tablePools,
			index(byID, keyFunc[*Pool](func(p *Pool) ([]byte, bool) { return nameKey(p.Name), true }), false),
		),
		tableJoinTokens: table(tableJoinTokens,
			index(byID, keyFunc[*JoinToken](func(t *JoinToken) ([]byte, bool) { return nameKey(t.ID), true }), false),
		),
		tableMembers: table(tableMembers,
			index(byID, keyFunc[*Member](func(m *Member) ([]byte, bool) { return memberKey(m.Role, m.Name), true }), false),
		),
		tableClusterTokens: table(tableClusterTokens,
			index(byID, keyFunc[*ClusterToken](func(t *ClusterToken) ([]byte, bool) { return nameKey(t.ID), true }), false),
		),
		tableNamespaces: table(tableNamespaces,
			index(byID, keyFunc[*Namespace](func(n *Namespace) ([]byte, bool) { return nameKey(n.Name), true }), false),
		),
		tableTouched: table(tableTouched,
			index(byID, keyFunc[*lastChange](func(x *lastChange) ([]byte, bool) { return nameKey(x.Key), true }), false),
		),
		tableTombstones: table(tableTombstones,
			index(byID, keyFunc[*Tombstone](func(t *Tombstone) ([]byte, bool) { return nameKey(t.Run), true }), false),
		),
		tableStanding: table(tableStanding,
			index(byID, keyFunc[*Standing](func(x *Standing) ([]byte, bool) { return jobKey(x.Namespace, x.Name), true }), false),
			index(byNext, keyFunc[*Standing](func(x *Standing) ([]byte, bool) {
				return append(binary.BigEndian.AppendUint64(nil, uint64(x.NextMs)), jobKey(x.Namespace, x.Name)...), x.NextMs > 0
			}), true),
			index(byInput, inputIndex{}, true),
		),
		tableNotifications: table(tableNotifications,
			index(byID, keyFunc[*Notification](func(n *Notification) ([]byte, bool) { return notificationKey(n.Number), true }), false),
		),
		tableUploads: table(tableUploads,
			index(byID, keyFunc[*Upload](func(u *Upload) ([]byte, bool) { return nameKey(u.URL), true }), false),
		),
		tableUsage: table(tableUsage, index(byID, keyFunc[*DailyUsage]((*DailyUsage).key), false)),
		tableSecrets: table(tableSecrets,
			index(byID, keyFunc[*Secret](func(x *Secret) ([]byte, bool) { return secretKey(x.Namespace, x.Name), true }), false),
		),
	}})
	if err != nil {
		panic("state: invalid schema: " + err.Error())
	}
	return db
}
