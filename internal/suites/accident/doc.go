// Package accident is a model of accidents on a broker's disk. The simulated brokers of package kafkasim
// write logs, an operator damages their files, and oracles judge what tierfs does about it.
//
// # Plans
//
// An accident is an action (actions.go), a target (targets.go), a moment, and the way in which the broker
// restarts. [Enumerate] returns all their combinations, about 6,400. A seed draws the other dimensions: one
// or three replicas, the backup on or off, the state of the segment, whether one broker or all are hit, and
// whether the topic is compacted.
//
// The plan fills two partitions, waits until the store has them, and strikes. Then life continues
// (life.go): an operator does what the errors say until the broker runs again, Kafka elects a leader and
// produces, the mounts upload, and retention.delete_grace passes.
//
// The enumeration also has controls (control.go). Each is an operation of the broker itself, an unusual
// setup or a passing fault. It must leave no problem and no obsolete object, and each replica must have
// exactly the ledger's batches, also after an eviction.
//
// # Oracles
//
// A ledger has every committed record, and never learns one from tierfs (partition.go).
//
//   - With the backup, `cat`, `cat --at` or `cat --include-removed` returns all that the store had
//     before. A command that returns less than it should exits with 1, and none returns a wrong record.
//   - If a status says that all committed records are in the store, `cat` returns the last ones.
//   - With or without the backup, the good object stays while the damaged segment is in the log.
//   - The status reports segments-damaged, unless the mount has repaired the segment. So it does if a
//     segment is gone from the middle of a log. After the operator has followed the advice, the broker
//     serves the original bytes, size and index, also through its old descriptors.
//   - No repair that names no file removes a batch of the log, or brings back one that the broker has
//     discarded (oracle_repair.go). What --keep-object replaces is set aside, and so are the segments that
//     follow a real offset gap after a crash.
//   - The action succeeds, the directory can be mounted, and the mount continues to work.
//
// An accident that tierfs cannot survive has a row in exceptions.go and in docs/reference/repairs.md. Add a row only
// for that reason, and never weaken an oracle. A fault that is not fixed yet has its plans in pinned.go.
//
// # Levels
//
// A plan runs on a [Level]. The [Simulation] runs it in a synctest bubble, with the daemon's own components
// on the file system of package simfs, a store in memory, and a Kafka cluster in memory. Package
// integration/accident runs some plans on real mounts, and requires the same results there.
//
// In the simulation, a plan has the same steps at the same times in each run, which -twice checks. To print
// the steps and the logs of a plan that fails, pass its subtest's name:
//
//	go test -tags nightly ./internal/suites/accident -run 'TestEnumeration/NAME' -logs
//
// TIERFS_TEST_SEED selects other draws. Add a plan that has failed with such a seed to fixed_plans.go.
//
// # Extending it
//
// A new action, target or control is a row in its table. A new oracle is a violation in oracle.go, and a
// check that runAccident calls.
//
// The model has no transactions, encodings or seeding. Of Iggy it has one control, which replays file
// operations. Its only faults of the store and the disk are a store that refuses the backup, and a stall.
package accident
