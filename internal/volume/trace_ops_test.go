package volume

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/objstore"
)

func evictFirst(w *world) error { return w.evict("t-0", w.starts[0]) }

// evicting sets up an eviction that waits for its last reader.
func evicting(w *world) {
	uploaded(w)
	w.crashIn("evict:empty", func() { _ = evictFirst(w) })
}

func tracedOperations() []tracedOperation {
	var all []tracedOperation
	for _, ops := range [][]tracedOperation{tracedUploads(), tracedMutations(), tracedAccidents(), tracedMoves(), tracedRehydrations(), tracedSwitches(), tracedForks(), tracedBoots()} {
		all = append(all, ops...)
	}
	return all
}

func tracedUploads() []tracedOperation {
	return []tracedOperation{
		{name: "mint", prepare: func(w *world) {
			w.close()
			w.do(os.RemoveAll(filepath.Join(w.path, backing.StateDir)))
		}, run: (*world).tryOpen},
		{name: "claim", prepare: local, run: claim},
		{name: "claim again", prepare: both(claimed, (*world).reopen), run: claim},
		{name: "sign of life", prepare: claimed, run: finalHeartbeat},
		{name: "upload", prepare: local, run: verifiedUpload(0)},
		{name: "upload of another", prepare: uploaded, run: verifiedUpload(1)},
		{name: "upload overtaken", prepare: local, run: func(w *world) error {
			err := verifiedUpload(0, write)(w)
			if r := (*Refused)(nil); !errors.As(err, &r) {
				return errors.Join(err, errors.New("the upload was not refused"))
			}
			return nil
		}},
		{name: "evict", prepare: uploaded, run: evictFirst},
		{name: "evict with a start file", prepare: uploadedInTransaction, run: func(w *world) error { return w.evict("t-0", 0) }},
		{name: "evict open", prepare: uploadedAndOpen, run: evictFirst},
		{name: "evict what was found", prepare: both(uploaded, (*world).reopen), run: evictFirst},
		{name: "mount", prepare: func(w *world) { w.do(unmountCleanly(w)) }, run: noteMount},
		{name: "unmount", prepare: uploaded, run: unmountCleanly},
		{name: "retire", prepare: both(truncatedByBroker, claimed), run: (*world).collectDue},
		{name: "upload shared", prepare: sharing, run: verifiedUpload(0)},
		{name: "adopt", prepare: both(sharing, uploadedElsewhere), run: uploadFirst},
		{name: "renew a hold", prepare: both(sharing, remoteOnly), run: renew},
		{name: "renew a hold of a damaged segment", prepare: both(sharing, overwritten), run: renew},
		{name: "renew a hold of a lost object", prepare: func(w *world) {
			sharing(w)
			remoteOnly(w)
			w.do(w.store.Delete(w.t.Context(), w.logObjects()[0]))
		}, run: func(w *world) error {
			if err := renew(w); !errors.Is(err, objstore.ErrNotFound) {
				return errors.Join(err, errors.New("the object was not missed"))
			}
			return nil
		}},
		{name: "retire shared", prepare: inOrder(sharing, truncatedByBroker, claimed), run: (*world).collectDue},
		{name: "sweep", prepare: both(both(uploaded, claimed), withOrphan), run: sweepAll},
		{name: "sweep of a forgotten partition", prepare: func(w *world) {
			w.close()
			w.do(os.RemoveAll(filepath.Join(w.path, backing.StateDir)))
			w.tune = nil // only a volume that is named after its id treats such objects as its own
			w.open()
			uploaded(w)
			claimed(w)
			withLostOrphan(w)
		}, run: sweepAll},
		{name: "note housekeeping", prepare: local, run: func(w *world) error {
			return w.v.Disk.Housekeeping.Update(func(h *backing.Housekeeping) { h.Missing = 1 })
		}},
	}
}

// tracedMutations returns the changes of the last segment of a log, which end its upload.
func tracedMutations() []tracedOperation {
	return []tracedOperation{
		{name: "write uploaded", prepare: asLast(uploaded), run: write},
		{name: "truncate uploaded", prepare: asLast(uploaded), run: mutation(Truncate, 100, truncate(100))},
		{name: "empty uploaded", prepare: asLast(uploaded), run: empty(first)},
		{name: "punch uploaded", prepare: asLast(uploaded), run: mutation(Allocate, 0, punch(0, 100))},
		{name: "write leaving", prepare: asLast(evicting), run: write},
		{name: "write remote", prepare: asLast(remoteOnly), run: write},
		{name: "truncate remote", prepare: asLast(remoteOnly), run: mutation(Truncate, 100, truncate(100))},
		{name: "empty remote", prepare: asLast(remoteOnly), run: empty(first)},
		{name: "empty filling", prepare: asLast(remoteOnly), run: tracedWhileRehydrating(empty(first))},
		{name: "punch remote", prepare: asLast(remoteOnly), run: mutation(Allocate, 0, punch(0, 100))},
	}
}

// tracedAccidents returns the changes of a sealed segment, and its examination and repair.
func tracedAccidents() []tracedOperation {
	after := func(run func(*world) error) func(*world) {
		return both(uploaded, func(w *world) { w.do(run(w)) })
	}
	return []tracedOperation{
		{name: "write sealed uploaded", prepare: uploaded, run: write},
		{name: "write sealed leaving", prepare: evicting, run: write},
		{name: "write sealed remote", prepare: remoteOnly, run: write},
		{name: "write sealed again", prepare: overwritten, run: write},
		{name: "empty sealed remote", prepare: remoteOnly, run: empty(first)},
		{name: "replace sealed uploaded", prepare: withSwap(uploaded), run: replace},
		{name: "replace sealed remote", prepare: withSwap(remoteOnly), run: replace},
		{name: "replace sealed filling", prepare: withSwap(remoteOnly), run: tracedWhileRehydrating(replace)},
		{name: "examine intact", prepare: after(rewriteUnchanged), run: examineFirst},
		{name: "examine corrupt", prepare: corruptedUnmounted, run: examineFirst},
		{name: "examine superseded", prepare: asLast(overwritten), run: examineFirst},
		{name: "remove uploaded", prepare: uploaded, run: remove},
		{name: "remove remote", prepare: remoteOnly, run: remove},
		{name: "remove filling", prepare: remoteOnly, run: tracedWhileRehydrating(remove)},
		{name: "move away", prepare: remoteOnly, run: rename(first, movedAside)},
		{name: "move back", prepare: both(remoteOnly, func(w *world) { w.do(rename(first, movedAside)(w)) }), run: rename(movedAside, first)},
		{name: "pass a removed segment", prepare: after(remove), run: func(w *world) error {
			w.segment("t-0", w.starts[len(w.starts)-1]).File.OpenedBy(0, false)
			w.v.Damage.endPassed()
			return nil
		}},
		{name: "repair", prepare: overwritten, run: repairFirst},
		{name: "repair of the size", prepare: both(withResize, after(empty(first))), run: repairFirst},
	}
}

func tracedMoves() []tracedOperation {
	overUploaded := both(remoteOnly, func(w *world) { w.do(w.upload("t-0", w.starts[1])) })
	return []tracedOperation{
		{name: "unlink uploaded", prepare: uploaded, run: unlink},
		{name: "unlink leaving", prepare: evicting, run: unlink},
		{name: "unlink remote", prepare: remoteOnly, run: unlink},
		{name: "unlink filling", prepare: remoteOnly, run: tracedWhileRehydrating(unlink)},
		{name: "rename uploaded", prepare: uploaded, run: rename(first, deleted)},
		{name: "rename leaving", prepare: evicting, run: rename(first, deleted)},
		{name: "rename remote", prepare: remoteOnly, run: rename(first, deleted)},
		{name: "rename filling", prepare: remoteOnly, run: tracedWhileRehydrating(rename(first, deleted))},
		{name: "rename over uploaded", prepare: withCleaned(uploaded), run: swapIn},
		{name: "rename over remote", prepare: withCleaned(remoteOnly), run: swapIn},
		{name: "rename over filling", prepare: withCleaned(remoteOnly), run: tracedWhileRehydrating(swapIn)},
		{name: "rename remote over local", prepare: remoteOnly, run: rename(first, second)},
		{name: "rename remote over uploaded", prepare: overUploaded, run: renameOver(first, second)},
		{name: "rename uploaded over remote", prepare: overUploaded, run: renameOver(second, first)},
		{name: "rmdir", prepare: func(w *world) { // a marker without a segment file, as a crash leaves it
			uploaded(w)
			w.empty("t-0")
			w.do(os.Remove(filepath.Join(w.path, "t-0", backing.PartitionFile)))
			w.do(os.Rename(filepath.Join(w.path, ".tierfs/tombstones", w.listBacking(".tierfs/tombstones")[0]),
				filepath.Join(w.path, "t-0", backing.UploadedName(first(w)))))
		}, run: func(w *world) error { return w.v.Namespace.Rmdir(w.dir("."), "t-0") }},
	}
}

func tracedRehydrations() []tracedOperation {
	return []tracedOperation{
		{name: "rehydrate", prepare: remoteOnly, run: rehydrate},
		{name: "end tiering", prepare: uploaded, run: endTiering},
		{name: "give up object", prepare: uploaded, run: discardUpload},
		{name: "withdraw", prepare: tieringEnded, run: decommission},
		{name: "withdraw as the last member", prepare: both(sharing, tieringEnded), run: decommission},
		{name: "rehydrate from a bad object", prepare: func(w *world) {
			remoteOnly(w)
			w.store.Corrupt(w.logObjects()[0], func(b []byte) []byte { b[0]++; return b })
		}, run: func(w *world) error {
			if rehydrate(w) == nil {
				return errors.New("bad bytes were taken")
			}
			return nil
		}},
	}
}

func tracedForks() []tracedOperation {
	elsewhere := func(w *world) {
		sharing(w)
		remoteOnly(w)
		claimed(w)
		w.mountAt("", "q")
	}
	fork := func(w *world) error { return w.v.Owner.Take(w.t.Context(), false) }
	return []tracedOperation{
		{name: "fork", prepare: elsewhere, run: fork},
		{name: "renew a hold in a fork", prepare: both(elsewhere, func(w *world) { w.do(fork(w)) }), run: renew},
	}
}

// tracedBoots returns the mounts that recover from a kill.
func tracedBoots() []tracedOperation {
	upload := func(w *world) error { return w.upload("t-0", w.starts[0]) }
	truncateRemote := func(w *world) { w.do(os.Truncate(filepath.Join(w.path, "t-0", backing.RemoteName(first(w))), 100)) }
	all := []tracedOperation{
		{name: "boot of an intent", prepare: crashed(local, "upload:record", upload)},
		{name: "boot of an intent that ended", prepare: crashed(local, "upload:intent-gone", upload)},
		{name: "boot of an eviction", prepare: crashed(uploaded, "evict:empty", evictFirst)},
		{name: "boot of an emptied eviction", prepare: both(crashed(uploaded, "evict:empty", evictFirst), truncateRemote)},
		{name: "boot of an eviction that ended", prepare: crashed(uploaded, "evict:record", evictFirst)},
		{name: "boot of a fill", prepare: both(crashed(remoteOnly, "rehydrate:fill:done", rehydrate), truncateRemote)},
		{name: "boot of a whole fill", prepare: crashed(remoteOnly, "rehydrate:fsync", rehydrate)},
		{name: "boot of a truncation", prepare: crashed(remoteOnly, "truncate:empty", empty(first))},
		{name: "boot of an unlink", prepare: crashed(both(remoteOnly, indexGone), "unlink:tombstone", whileRehydrating(unlink))},
		{name: "boot of a replacement", prepare: crashed(withCleaned(remoteOnly), "rename:discard", swapIn)},
		{name: "boot of a replacement to come", prepare: crashed(withCleaned(remoteOnly), "rename:name", swapIn)},
		{name: "boot of a sealed replacement", prepare: crashed(withSwap(remoteOnly), "rename:discard", replace)},
		{name: "boot of a sealed replacement to come", prepare: crashed(withSwap(remoteOnly), "rename:name", replace)},
		{name: "boot of a twin", prepare: withTwin(remoteOnly)},
		{name: "boot of a repair", prepare: crashed(overwritten, "evict:empty", repairFirst)},
	}
	for i := range all {
		all[i].run, all[i].found = (*world).tryOpen, true
	}
	return all
}
