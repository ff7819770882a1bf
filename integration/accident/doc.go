// Package accident runs some plans of the accident model, which is in internal/suites/accident, with the real
// binary on real mounts. They cover what the simulation lacks: the page cache, write-back, the broker's
// process, users and disks. Each plan must also have the same results in the simulation.
//
// A plan fixes what happens, but not the timing. To repeat one with all steps and logs:
//
//	scripts/sandbox.sh --no-flush go test -tags nightly ./integration/accident -run '//NAME' -logs
//
// -binary tests another build of binaries.ShortWaits, such as that of an earlier commit.
package accident
