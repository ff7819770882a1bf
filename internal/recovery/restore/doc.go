// Package restore rebuilds a lost broker's data directory from the store.
//
// A restore has these steps:
//
//   - Get each partition's log from the catalog, and act on its findings (plan.go).
//   - Keep the broker from starting on the directory (guard.go).
//   - Claim the volume for this directory (owner.go).
//   - Create the partitions (seed.go).
//   - Write the broker's files in the root (root.go).
//   - Move everything into place (backing.FinishRestore).
//
// Until the last step, every mount refuses the directory. An interrupted restore continues when it
// is run again.
//
// A dry run stops after the first step, and then only reads what the others would read (dryrun.go).
//
// Broker-specific steps are behind the interface in rules.go, which iggy.go implements for Iggy.
//
// A finding that would lose records stops only its own partition, unless [Options.Gaps] accepts the
// finding. Running the restore again with that option adds the partition.
//
// A volume whose mount may still be running is claimed only if the operator asks for that. With
// [Options.As], the original volume is not claimed: the result is a clone that never deletes the
// original's objects.
package restore
