//go:build ci

package disaster

import (
	"fmt"
	"sync/atomic"
	"testing"
)

// TestRegressions runs the seeds that have failed. A change of the generator gives them other
// scenarios, so it needs new seeds for these cases.
func TestRegressions(t *testing.T) {
	plain := func(*world) {}
	backup := func(w *world) { w.backup = true }
	inspected := func(w *world) {
		w.backup = true
		w.inspects = true
	}
	encoded := func(w *world) {
		w.backup = true
		w.useSettings(new([4]atomic.Int64))
	}
	ids := prepareSeeds(t)
	for _, tc := range []struct {
		seed      uint64
		configure func(*world)
		name      string
	}{
		{900678, plain, "deleted records must not come back"},
		{900807, plain, "deleted records must not come back"},
		{901383, plain, "deleted records must not come back"},
		{900144, plain, "a usable copy must be used"},
		{900023, backup, "a topic that has only moved is not deleted"},
		{900267, backup, "a topic that has only moved is not deleted"},
		{900448, plain, "a segment that a disk has intact is readable after a repair"},
		{900921, plain, "a segment that a disk has intact is readable after a repair"},
		{901372, plain, "a removed partition must not come back"},
		{900123, encoded, "an attach must write sidecar objects that decrypt"},
		{7000012, plain, "an unclean election rewinds the log below the start of an empty replica"},
		{7000028, backup, "the log starts in a leader epoch without records"},
		{7001042, backup, "another replica's log starts in a leader epoch without records"},
		{7000228, backup, "only a final manifest shows an election"},
		{7000565, backup, "a final manifest shows an election that its tail index lacks"},
		{7100005, backup, "a peer has deleted the offsets of another lineage"},
		{8000741, useLongNames, "only a replica whose leader epoch has no records shows the log start"},
		{8000605, useLongNames, "retention has removed the only evidence of where an epoch began"},
		{8000686, backup, "a clone adopts an upload that only an attached topic keeps"},
		{8001229, backup, "a volume is lost after its first upload of a recreated topic"},
		{7000556, backup, "an attach reads a log that was restored with a gap"},
		{7000798, backup, "the only described replica has moved away before a seed"},
		{21000375, inspected, "gc keeps a backup, but deletes the final manifest of a deleted topic in it"},
		{22002369, plain, "an empty copy of a lost disk has taken ownership under another prefix"},
		{23000344, backup, "a broker removes a replica without uploads, and creates it again at once"},
		{3532343662, backup, "a flipped byte makes a batch seem to cross the end of an attached log"},
		{24000170, useLongNames, "the store shows an unclean election, but not the one that has undone it"},
		{25000108, backup, "only a replica that has moved away and a new one have a segment"},
		{30001083, backup, "the grace period ends while the volume cannot write its manifests"},
		{34001087, backup, "the scenario damages an attached copy that has no sidecar"},
		{38003208, plain, "only uploads that a clone has adopted show an unclean election"},
		{39001100, backup, "a replica without uploads is created again, and its manifest does not change"},
		{40000601, backup, "only an attached topic keeps deleted records, and gc removes the evidence of their deletion"},
		{42004984, plain, "a diverged replica has a producer snapshot where the log begins"},
		{411700674, plain, "only the uploads that a replaced disk was deleting show an election"},
		{44004795, plain, "an unclean election rewrites the offsets of a segment that precedes a replica's leader epochs"},
		{53000592, plain, "only a volume with a stale manifest and a newer topic of the name shows an election"},
		{55001387, plain, "an upload of a deleted topic has the same time as the manifest with its successor"},
		{55001312, plain, "a follower begins its log again while its manifest is in flight"},
		{55002028, backup, "a follower learns of DeleteRecords while its manifest is in flight"},
		{57000651, useLongNames, "only a stopped volume shows a recreated topic, and a crashed one counts as running"},
		{57003747, plain, "only the private uploads of a replica that no manifest lists yet show an election"},
		{57003096, plain, "only the private uploads of a replica that no manifest lists any more show an election"},
		{58010021, encoded, "an open transaction of a seeded log begins in a damaged copy"},
		{59004227, plain, "an upload has a deletion notice and the reference of a clone"},
		{60001493, plain, "only the batches of an archived object show where an epoch began"},
		{61002272, plain, "gc removes a volume while a copy of its disk is mounted"},
		{63000324, backup, "an unclean election rewinds an empty log seconds before an attach with --until"},
		{66000055, new(reorderCounts).configure, "an upload of a deleted topic finishes after the first ones of its successor"},
		{67000528, plain, "only the batches of uploads that are pending deletion show an election"},
		{71000029, new(reorderCounts).configure, "only an upload above the start of an empty log shows that an election has rewound it"},
		{71000155, backup, "a restore begins seconds after a replica without uploads was created again"},
		{208180806, plain, "only a running replica's private objects lead to a segment with other boundaries"},
		{208210065, backup, "only the manifest of a replica that was created again seconds after its removal shows an election"},
		{208220102, new(reorderCounts).configure, "a slow PUT finishes after a manifest without its partition"},
		{713900012, new(reorderCounts).configure, "a follower truncates and refills a segment that is queued for upload"},
	} {
		t.Run(fmt.Sprint("seed=", tc.seed), func(t *testing.T) {
			t.Parallel()
			t.Log(tc.name)
			runSeed(t, ids, tc.seed, tc.configure)
		})
	}
}
