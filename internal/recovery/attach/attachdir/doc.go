// Package attachdir is the mount's side of `tierfs attach`. It builds the partition directories of
// a plan from the store, and confirms them there. A plan arrives through the control socket, or
// through the store (see [Mount.Listen]).
//
// A directory is a seeded one (see [seed.Seeder.Seed]) without a topic id. It contains exactly the
// offsets that the plan names:
//
//	a marker       for each sealed segment that is wholly inside the range
//	local segments for the parts of a segment that contains the log start or the end, for the
//	               tail, and for the markers of the transactions that are open at the end
//	an empty active segment, with an empty producer snapshot
//
// All batches and transaction indexes have the plan's shift. Replicas may be built from different
// objects and have different segment boundaries, but they have the same batches. Only those of a
// compacted log that has not grown may be compacted to different degrees, as in any Kafka cluster.
//
// The package only reads the source's keys. In the source's sharing group it writes the volume's
// references and member object, if that group is in the mount's own bucket.
package attachdir
