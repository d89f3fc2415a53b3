// Package store is the client's durable store. For each run it has a record of every attempt that ended on this
// client, with its logs and output files.
//
// Files below the store's directory:
//
//	LOCK                              locked by the only process that uses the store
//	runs/<run>/seg-00000001 …         records, append-only except for the ack byte
//	runs/<run>/index                  16 bytes per partition: its latest record, which links to earlier ones
//	runs/<run>/mark                   watermark: position up to which the index is known to be complete
//	runs/<run>/log/<partition>.<attempt>.{out,err}   logs too large for a record, and those of running executions
//	runs/<run>/out/<partition>.<attempt>/<output>/…  output files
//	runs/<run>/failed/…               outputs of failed attempts, if the job keeps them
//	runs/<run>/traces                 the files that traced attempts have used, append-only
//	runs/<run>/linked.jsonl           the files that a local run has linked into its result
//	runs/<run>/left                   exists if tasks left files that are not kept
//	runs/<run>/merged/<attempt>       merged manifests created here
//	unsettled                         after a clean shutdown: the runs that the next process must check
//	trash/                            files being deleted
//
// Durability: a record passed to [Run.Append] is durable, with its output files and logs, once a later [Store.Sync]
// has returned nil, and not before. One sync serves the whole batch. If a write fails because the disk is full, the
// batch stays pending: call Sync again. If a sync fails, the store stops accepting writes (see [ErrBroken]). Memory
// grows only with the number of traces in open runs. With a temporary [durable.Disk] nothing is synced, and records are durable
// only until the process ends.
//
// Every byte of a record and of the index is verified when it is read. A corrupted byte is reported as [*Corruption],
// with the file and the offset. A torn tail after a crash is truncated.
//
// All methods may be called concurrently.
package store
