package kafkaapi

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/tierfs/tierfs/internal/testutil/seedtest"
)

// A large piece is read without its checksum, so each field of a batch needs a check of its own.
func TestDamageInALargePiece(t *testing.T) {
	fields := map[string]int{"a far offset": 3, "a near offset": 7, "the length": 9, "the epoch": 15, "the last offset": 25, "a record": 5000}
	for name, position := range fields {
		for _, hasCopy := range []bool{false, true} {
			t.Run(fmt.Sprint(name, " ", hasCopy), func(t *testing.T) {
				inBubble(t, func(t *testing.T, w *world) {
					log := newWriter(w.replica.Log("t-0"))
					for range 3 {
						log.send(noProducer, false, 600_000, 1000)
					}
					log.backUp()
					w.Corrupt(w.store()[0], func(pack []byte) []byte {
						pack[bytes.Index(pack, log.active)+len(log.active)/3+position] ^= 1
						return pack
					})
					if hasCopy {
						other := w.Replica("b", 2, 0)
						other.Log("t-0").Pieces = log.log.Pieces
						other.Backup()
					}

					if c := w.start(); hasCopy {
						c.wantRecords(0, log.records, 3)
					} else {
						c.expect(1, 1, kerr.InvalidRecord)
					}
				})
			})
		}
	}
}

func TestSeeksInLargePieces(t *testing.T) {
	inBubble(t, func(t *testing.T, w *world) {
		random := seedtest.Rand(t)
		log := newWriter(w.replica.Log("t-0"))
		log.write(random, 600)
		log.backUp()
		w.store()
		c := w.start()
		c.compareWith(log, random, 0)

		// The merged piece has the same offsets at other positions in the store.
		log.write(random, 300)
		log.log.Pieces, log.backedUp = nil, 0
		log.backUp()
		w.publish()
		c.compareWith(log, random, 0)
	})
}
