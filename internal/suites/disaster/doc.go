// Package disaster is a seeded model test of disaster recovery. It contains only tests.
//
// Each seed runs a small simulated Kafka cluster on real volumes, with their real uploaders,
// against one in-memory store. It applies a random scenario and random damage to the store, and runs
// restore, plant, check --repair and gc. Some seeds have the backup, and also attach existing and
// deleted topics to another cluster. In some, the brokers compress and encrypt, with settings that
// differ and change. An oracle that knows the true log of each partition, and nothing of the
// recovery code, then checks five properties:
//
//   - The result equals the true log, or every difference was reported with its offsets.
//   - All data in a usable copy is recovered.
//   - An undamaged scenario has no findings.
//   - No object that a volume still needs was deleted.
//   - With the backup, an undamaged store has every record that is a few intervals old.
//
// Further seeds have backup.history (removals_test.go and removals_compacted_test.go). They compare
// attach --at and --include-removed with the true logs, and check that the history ends on time.
//
// Some seeds have transactions that span partitions (transfers_test.go). They check that an attach which
// exits with 0 has all that it was asked for, with whole transactions. Their clusters crash or stop in order,
// some after their mounts have lost the connection to Kafka.
//
// In others, the PUTs of segments and packs finish or fail out of order (reorder_test.go).
//
// In half of all seeds, the clocks of brokers are wrong at times, by up to 20 years (clock_test.go).
//
// The oracle excuses only what no reader of the bucket could know, such as an election that never
// reached the store. It decides that from its own ledger of the writes to the store.
//
// A failing seed prints its scenario. To run seed 1234 alone:
//
//	go test -tags ci,nightly ./internal/suites/disaster -first 1234 -seeds 1
//
// With -digests, each seed prints a digest of its scenario, its findings and its changes to the store.
// A refactoring must not change the sorted lines. About one seed in a hundred varies between two runs of
// one commit, mostly with encoded objects; compare those with -count.
//
// With -inspect, the seeds with the backup also judge every log in the store after each event.
//
// A seed fixes the scenario, the random ids (package bubble) and the order of concurrent store requests
// (scheduler_test.go). Time is simulated. New code must wait with the scheduler, not with
// synctest.Wait.
package disaster
