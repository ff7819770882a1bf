package disaster

import (
	"bytes"
	"flag"
	"io"
	"math/rand/v2"
	"slices"

	"github.com/tierfs/tierfs/internal/catalog"
)

var inspectFlag = flag.Bool("inspect", false, "also judge all logs in the store after every event")

// inspect judges the log of every partition as an attach would find it now. It has
// its own random numbers, so the scenario continues with the same events.
func (w *world) inspect() {
	if !w.inspects || w.over || w.t.Failed() {
		return
	}
	random, serial := w.random, w.serial
	defer func() { w.random, w.serial = random, serial }()
	w.random = rand.New(rand.NewPCG(w.seed, uint64(len(w.scenario))))
	ctx := w.t.Context()
	reader := &broker{w: w, name: "reader", clone: true}
	c, err := catalog.Open(ctx, catalog.Options{Store: reader.store(), Prefix: w.prefix, SharePrefix: w.prefix})
	w.must(err)
	topics, _, err := c.Topics(ctx)
	w.must(err)
	for _, p := range w.partitions {
		j := w.newJudge(reader, refuseGaps)
		j.attaching = true
		var log *recoveredLog
		if l, _ := w.resolve(j, p, c, topics); l != nil {
			w.judgeUntil(p, l)
			log = w.readCatalogLog(p, l)
		}
		j.judgeAttachedRecords(j.collectEvidence(p), log)
		if w.t.Failed() {
			w.note("inspect %s (%s)%s", p.name, p.topicID, j.outcome)
			return
		}
	}
}

// readCatalogLog reads the batches of a log. It returns nil if a damaged object is unreadable.
func (w *world) readCatalogLog(p *partition, l *catalog.Reader) *recoveredLog {
	var all bytes.Buffer
	err := l.ReadTail(w.t.Context(), &all)
	for _, s := range slices.Backward(l.Segments) {
		var data []byte
		if err == nil {
			err = l.Read(w.t.Context(), s, func(r io.Reader) (err error) {
				data, err = io.ReadAll(r)
				return err
			})
		}
		all = *bytes.NewBuffer(append(data, all.Bytes()...))
	}
	if err != nil && w.bucket.damaged {
		return nil
	}
	w.must(err)
	batches, ok := w.bucket.parse(all.Bytes())
	if !ok {
		w.fault(wrongRecords, "the log of %s has bytes that no producer wrote", p.name)
	}
	log := &recoveredLog{name: p.name, partition: p, start: l.Start}
	for _, b := range filter(batches, func(b *batch) bool { return b.next > l.Start }) {
		log.segments = append(log.segments, recoveredSegment{segment: segment{b.base, []*batch{b}}})
	}
	if len(log.segments) == 0 {
		log.segments = []recoveredSegment{{segment: segment{base: l.Start}}}
	}
	return log
}
