//go:build system

package crash

import (
	"bytes"
	"errors"
	"os"
	"slices"
)

// group is the scenarios that share a volume.
type group struct {
	name      string
	scenarios []*scenario
}

func groups() []group {
	return []group{
		{"tiering", tiering()},
		{"bringing back", rehydrating()},
		{"removing", removing()},
		{"removing by accident", removingByAccident()},
		{"renaming", renaming()},
		{"changing sealed segments", changingSealed()},
		{"identity", identity()},
	}
}

func tiering() []*scenario {
	var lostMarker []byte // of the segment that has been removed from the backing directory

	return []*scenario{{
		name: "upload", finds: none,
		steps: []string{"upload:fsync", "mint:registry", "mint:partition", "upload:intent", "upload:record", "upload:intent-gone"},
		boot:  map[point][]string{"upload:intent:done": {"boot:tombstone"}, "upload:record:done": {"boot:intent"}},
		run:   simple(func(_ *volume, p *partition, _ int) error { return p.fill() }),
	}, {
		name: "upload of a segment that changes", finds: none, quiet: true,
		steps: []string{"upload:abort"},
		run:   changingUpload,
	}, {
		name: "evict", finds: uploaded,
		steps: []string{"evict:leave", "evict:times", "evict:rename", "evict:dirsync", "evict:empty", "evict:record"},
		boot:  map[point][]string{"evict:rename:done": {"boot:back"}, "evict:empty:done": {"boot:record"}},
		run:   simple(evict),
	}, {
		name: "evict what is needed", finds: uploaded, quiet: true,
		steps: []string{"evict:back"},
		run:   pausedAt("evict:leave:done", evicting, inRotation(asLast(touchFirst), renameFirst, unlinkFirst, asLast(emptyFirst))),
		after: giveUpMissing,
	}, {
		name: "evict what the store lost", finds: uploaded, quiet: true, wantLog: "an object is lost",
		steps: []string{"evict:tombstone"},
		before: func(v *volume, p *partition) error {
			object, err := p.object(0)
			if err != nil {
				return err
			}
			return errors.Join(v.daemon.Kill(), os.Remove(object), v.restart())
		},
		run:   simple(evict),
		after: evictAll,
	}, {
		name: "upload where a lost segment was", finds: uploaded, quiet: true, wantLog: damageLog,
		steps: []string{"upload:tombstone"},
		before: func(v *volume, p *partition) (err error) {
			if err := v.daemon.Kill(); err != nil {
				return err
			}
			lostMarker, err = os.ReadFile(v.backingPath(p.file(0, ".uploaded")))
			if err != nil {
				return err
			}

			// A new file takes over a marker that the startup has seen, so this one appears only afterwards.
			index, _ := v.ledger.of(p.index(0))
			markerPath := v.backingPath(p.file(0, ".uploaded"))
			err = errors.Join(v.removeBacking(p.log(0)), v.removeBacking(p.index(0)), os.Remove(markerPath), v.restart())
			return errors.Join(err, v.put(p.index(0), index), os.WriteFile(markerPath, lostMarker, 0o600))
		},
		run: simple(func(v *volume, p *partition, _ int) error {
			b, _, _, _ := content(p.baseOffsets[0], 2)
			b[epochAt+3] = 5
			return v.put(p.log(0), b)
		}),
		after: func(v *volume, p *partition) error {
			// If the startup has found the new file with the old marker, the old object stays.
			if now, _ := os.ReadFile(v.backingPath(p.file(0, ".uploaded"))); bytes.Equal(now, lostMarker) {
				return v.repairFirst(p)
			}
			return evictAll(v, p)
		},
	}}
}

// changingUpload writes to segments after their uploads' intents and before their markers. If other
// uploads are paused first, it releases them and tries again.
func changingUpload(v *volume, p *partition, armed point, round int) error {
	touchAll := func() error {
		for i := range sealed {
			if err := v.touch(p.log(i), byte(round)); err != nil {
				return err
			}
		}
		return nil
	}
	dir := p.dir
	for !v.death.hasHappened() {
		// The previous try has uploaded its segments, or the daemon is about to die. Without Kafka's
		// rename, an interrupted removal would leave a missing segment.
		if p.placed() {
			if err := p.deleteTopic(); err != nil {
				return err
			}
			p.dir = dir
			p.baseOffsets = nil
		}

		from := v.daemon.Log().Len()
		v.order("hold upload:intent:done", armed.order(v.verb))
		if err := p.fill(); err != nil {
			return err
		}
		if err := v.awaitPaused("upload:intent:done", from); err != nil {
			if v.death.hasHappened() {
				return nil
			}
			return err
		}
		err := touchAll()
		v.order(armed.order(v.verb))
		if err != nil {
			return err
		}
		err = v.eventually("end of the paused upload", func() (bool, error) {
			left, err := os.ReadDir(v.backingPath(".tierfs/intents"))
			return len(left) == 0 || v.death.hasHappened(), err
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// rehydrating changes the last segment of a log, as a follower does after an election. That ends the
// segment's upload.
func rehydrating() []*scenario {
	return []*scenario{{
		name: "change an uploaded segment", finds: uploaded, quiet: true,
		steps:  []string{"mutate:tombstone"},
		before: removeLater,
		run:    simple(inRotation(touchFirst, emptyFirst, truncateFirst)),
	}, {
		name: "change a remote segment", finds: remote, quiet: true,
		steps:  []string{"rehydrate:record", "rehydrate:fill", "rehydrate:fsync", "rehydrate:name", "mutate:tombstone"},
		boot:   map[point][]string{"rehydrate:fill:done": {"boot:back"}},
		before: removeLater,
		run:    simple(inRotation(touchFirst, truncateFirst)),
	}, {
		name: "change a remote segment that the store lost", finds: remote, quiet: true,
		steps:  []string{"rehydrate:empty", "rehydrate:record@2"},
		before: removeLater,
		run:    withoutObject(touchFirst),
	}, {
		name: "empty a remote segment", finds: remote, quiet: true,
		steps:  []string{"truncate:record", "truncate:empty", "truncate:name", "truncate:tombstone"},
		boot:   map[point][]string{"truncate:empty:done": {"boot:empty", "boot:record"}, "truncate:name:done": {"boot:tombstone"}},
		before: removeLater,
		run:    simple(emptyFirst),
	}}
}

// changingSealed changes a segment that has successors, as no broker does. Its object stays.
func changingSealed() []*scenario {
	return []*scenario{{
		name: "change a sealed uploaded segment", finds: uploaded, quiet: true, damages: true,
		steps: []string{"damage:record"},
		run:   simple(inRotation(touchFirst, emptyFirst, shortenFirst)),
	}, {
		name: "change a sealed remote segment", finds: remote, quiet: true, damages: true,
		steps: []string{"rehydrate:name", "damage:record"},
		run:   simple(inRotation(shortenFirst, touchFirst)),
	}, {
		name: "empty a sealed remote segment", finds: remote, quiet: true, damages: true,
		steps: []string{"truncate:record", "truncate:empty", "truncate:name", "damage:record"},
		run:   simple(emptyFirst),
	}, {
		name: "replace a sealed uploaded segment", finds: uploaded, quiet: true, damages: true,
		steps:  []string{"damage:record", "rename:name"},
		before: putReplacement,
		run:    simple(replaceFirst),
	}, {
		name: "replace a sealed remote segment", finds: remote, quiet: true, damages: true,
		steps:  []string{"rename:pass", "rename:name", "rename:discard"},
		boot:   map[point][]string{"rename:name:done": {"boot:pass", "boot:twin"}},
		before: putReplacement,
		run:    simple(replaceFirst),
	}, {
		name: "replace a sealed segment that is being rehydrated", finds: remote, quiet: true, damages: true,
		steps:  []string{"rename:name", "rename:discard"},
		before: putReplacement,
		run:    pausedAt("rehydrate:fill:done", startRehydration, replaceFirst),
	}}
}

// removing deletes segments as Kafka does, which renames either the segment or its directory first.
func removing() []*scenario {
	return []*scenario{{
		name: "unlink an uploaded segment", finds: uploaded,
		steps: []string{"unlink:tombstone", "unlink:name"},
		run:   simple(inRotation(deleteFirst, unlinkFirstOfDeletedTopic)),
	}, {
		name: "unlink a remote segment", finds: remote,
		steps: []string{"unlink:remote"},
		run:   simple(inRotation(unlinkFirstOfDeletedTopic, deleteFirst)),
	}, {
		name: "unlink a segment that comes back", finds: remote, quiet: true,
		steps:  []string{"unlink:name", "unlink:tombstone"},
		before: func(_ *volume, p *partition) error { return p.markDeleted() },
		run:    pausedAt("rehydrate:fill:done", startRehydration, unlinkFirst),
	}, {
		name: "unlink a segment without an index that comes back", finds: remote, quiet: true,
		boot:   map[point][]string{"unlink:name:done": {"boot:tombstone"}},
		before: func(v *volume, p *partition) error { return errors.Join(p.markDeleted(), v.unlink(p.index(0))) },
		run:    pausedAt("rehydrate:fill:done", startRehydration, unlinkFirst),
	}, {
		name: "unlink one of two names of a segment that comes back", finds: remote, quiet: true,
		steps:  []string{"unlink:record"},
		before: func(v *volume, p *partition) error { return errors.Join(p.markDeleted(), linkFirst(v, p)) },
		run:    pausedAt("rehydrate:fill:done", startRehydration, unlinkFirst),
	}, {
		name: "delete a topic", finds: remote,
		steps: []string{"rename:dir", "rmdir:hidden", "rmdir"},
		run:   simple(func(_ *volume, p *partition, _ int) error { return p.deleteTopic() }),
	}, {
		name: "delete a directory with a marker without its segment", finds: uploaded, quiet: true,
		steps: []string{"leftover:tombstone"},
		before: func(v *volume, p *partition) error {
			if err := p.markDeleted(); err != nil {
				return err
			}
			for _, path := range v.ledger.withPrefix(p.dir + "/") {
				if path != p.dir+"/" && path != p.log(0) {
					if err := v.unlink(path); err != nil {
						return err
					}
				}
			}
			return v.removeBacking(p.log(0))
		},
		run: simple(func(v *volume, p *partition, _ int) error { return v.rmdir(p.dir) }),
	}, {
		name: "retire", finds: remote, quiet: true, closed: true,
		steps: []string{"retire:delete", "retire:tombstone", "retire:registry"},
		run:   simple(func(_ *volume, p *partition, _ int) error { return p.deleteTopic() }),
	}}
}

func renaming() []*scenario {
	return []*scenario{{
		name: "rename an uploaded segment", finds: uploaded, quiet: true,
		steps: []string{"rename:name", "rename:record"},
		run:   simple(renameFirst),
	}, {
		name: "rename a remote segment", finds: remote, quiet: true,
		steps: []string{"rename:name"},
		run:   simple(renameFirst),
	}, {
		name: "rename a segment that comes back", finds: remote, quiet: true,
		steps: []string{"rename:copy", "rename:name", "rename:discard"},
		boot:  map[point][]string{"rename:name:done": {"boot:aside", "boot:intent"}},
		run:   pausedAt("rehydrate:fill:done", startRehydration, renameFirst),
	}, {
		name: "replace an uploaded segment", finds: uploaded, quiet: true,
		steps:  []string{"rename:tombstone", "rename:name"},
		before: putReplacementOfLast,
		run:    simple(replaceFirst),
	}, {
		name: "replace a remote segment", finds: remote, quiet: true,
		steps:  []string{"rename:tombstone", "rename:name", "rename:discard"},
		boot:   map[point][]string{"rename:tombstone:done": {"boot:unbury"}, "rename:name:done": {"boot:twin"}},
		before: putReplacementOfLast,
		run:    simple(replaceFirst),
	}, {
		name: "replace a segment that comes back", finds: remote, quiet: true,
		steps:  []string{"rename:tombstone", "rename:name", "rename:discard"},
		before: putReplacementOfLast,
		run:    pausedAt("rehydrate:fill:done", startRehydration, replaceFirst),
	}, {
		name: "exchange an uploaded segment", finds: uploaded, quiet: true,
		steps:  []string{"exchange:tombstone", "exchange:name"},
		before: putReplacement,
		run:    simple(func(v *volume, p *partition, _ int) error { return v.exchange(p.replacement(), p.log(0)) }),
	}, {
		name: "exchange remote segments", finds: remote, quiet: true,
		steps: []string{"exchange:name"},
		before: func(v *volume, p *partition) error {
			return errors.Join(v.rename(p.log(0), p.log(0)+".deleted"), v.rename(p.log(1), p.log(1)+".deleted"))
		},
		run: simple(func(v *volume, p *partition, _ int) error {
			return v.exchange(p.log(0)+".deleted", p.log(1)+".deleted")
		}),
	}, {
		name: "replace a local segment by a remote one", finds: remote, quiet: true,
		steps: []string{"rename:replaced", "rename:name"},
		before: func(v *volume, p *partition) error { // once the local segment is uploaded, the rename gets EXDEV
			_, err := v.daemon.Do(v.ctx, "pause", v.daemon.Mountpoint())
			return errors.Join(err, setAside(v, p))
		},
		run: simple(func(v *volume, p *partition, _ int) error { return v.rename(p.log(0)+".deleted", p.log(0)) }),
		after: func(v *volume, _ *partition) error {
			_, err := v.daemon.Do(v.ctx, "resume", v.daemon.Mountpoint())
			return err
		},
	}}
}

func identity() []*scenario {
	return []*scenario{{
		name: "claim",
		boot: map[point][]string{"": {"epoch:local", "sign:store", "epoch:store", "sign:delete", "epoch:claimed"}},
	}, {
		name: "change the root's mode", quiet: true,
		steps: []string{"root:attr"},
		run: simple(func(v *volume, _ *partition, _ int) error {
			return os.Chmod(v.daemon.Mountpoint(), 0o750+os.FileMode(v.made.Add(1)%8)) // another one each time
		}),
	}, {
		name: "compact", finds: uploaded,
		steps: []string{"partition:never"},
		run: simple(func(v *volume, p *partition, _ int) error {
			b, _ := v.ledger.of(p.log(0))
			return v.put(p.log(0)+".swap", slices.Clone(b[:len(b)/2]))
		}),
	}}
}

// These steps need a separate volume for each kill.
var (
	// firstMountSteps are reached at the first mount only.
	firstMountSteps = []string{"mint:volume", "volume:form", "reserve:take@4"}
	// fullSteps are reached on a full disk.
	fullSteps = []string{"reserve:give"}
)
