//go:build system

package crash

import (
	"errors"
	"fmt"
	"os"
)

// removingByAccident takes the first segment's name away without Kafka's rename. Its marker and its object
// stay, until the name is back or a broker has started without the segment.
func removingByAccident() []*scenario {
	unlink := func(v *volume, p *partition) error { return unlinkFirst(v, p, 0) }
	moveAway := func(v *volume, p *partition) error { return v.rename(p.log(0), p.log(0)+".moved") }
	moveBack := func(v *volume, p *partition, _ int) error { return v.rename(p.log(0)+".moved", p.log(0)) }

	return []*scenario{{
		name: "remove an uploaded segment", finds: uploaded, quiet: true,
		steps: []string{"missing:record", "unlink:name"},
		run:   simple(unlinkFirst),
		after: firstIsIntactOrMissing,
	}, {
		name: "remove a remote segment", finds: remote, quiet: true,
		steps: []string{"missing:record", "unlink:name"},
		boot:  map[point][]string{"missing:record:done": {"boot:record"}},
		run:   simple(unlinkFirst),
		after: firstIsIntactOrMissing,
	}, {
		name: "remove a segment that is being rehydrated", finds: remote, quiet: true,
		steps: []string{"damage:record", "unlink:name"},
		run:   pausedAt("rehydrate:fill:done", startRehydration, unlinkFirst),
		after: firstIsIntactOrMissing,
	}, {
		name: "remove one of two names of a segment that is being rehydrated", finds: remote, quiet: true,
		steps:  []string{"unlink:record", "missing:record"},
		before: linkFirst,
		run:    pausedAt("rehydrate:fill:done", startRehydration, unlinkFirst),
		after: func(v *volume, p *partition) error {
			if _, there := v.ledger.of(p.log(0)); there && v.isUploaded(p.log(0)+".backup") {
				return nil // of a file's names, only one needs the marker
			}
			return firstIsIntactOrMissing(v, p)
		},
	}, {
		name: "move a remote segment away", finds: remote, quiet: true,
		steps: []string{"missing:record"},
		run:   simple(func(v *volume, p *partition, _ int) error { return moveAway(v, p) }),
		after: func(v *volume, p *partition) error { return errors.Join(moveBack(v, p, 0), v.same(p.log(0))) },
	}, {
		name: "move a remote segment back", finds: remote, quiet: true,
		steps:  []string{"missing:back"},
		before: moveAway,
		run:    simple(moveBack),
	}, {
		name: "start the broker without a removed segment", finds: remote, quiet: true, closed: true,
		steps:  []string{"missing:tombstone"},
		before: unlink,
		run:    simple(func(_ *volume, p *partition, _ int) error { return p.startBroker() }),
		after:  giveUpMissing,
	}}
}

// firstIsIntactOrMissing checks that the first segment has its original bytes, or else that the status
// reports its removal and the store still has its object.
func firstIsIntactOrMissing(v *volume, p *partition) error {
	if _, there := v.ledger.of(p.log(0)); there {
		return v.repairFirst(p)
	}

	status, err := v.daemon.Status(v.ctx)
	if err != nil {
		return err
	}
	if len(status.Damaged) != 1 || status.Damaged[0].Partition != p.dir || status.Damaged[0].Removed != 1 {
		return fmt.Errorf("%s was removed, and the status has %+v", p.log(0), status.Damaged)
	}
	if _, err := p.object(0); err != nil {
		return err
	}
	return giveUpMissing(v, p)
}

// giveUpMissing starts the broker if the first segment is missing, which must end that segment's upload.
func giveUpMissing(v *volume, p *partition) error {
	if _, there := v.ledger.of(p.log(0)); there || !v.isUploaded(p.log(0)) {
		return nil
	}

	if err := p.startBroker(); err != nil {
		return err
	}
	if v.isUploaded(p.log(0)) {
		return fmt.Errorf("%s still has its marker after the broker has started without it", p.log(0))
	}
	return nil
}

// startBroker loads the log without its first segment, and then writes the checkpoints of a broker that serves.
func (p *partition) startBroker() error {
	if err := p.recover(); err != nil {
		return err
	}

	f, err := os.OpenFile(p.v.at(p.log(sealed)), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	defer f.Close()
	return p.v.flushedTo(p.dir, p.baseOffsets[sealed])
}
