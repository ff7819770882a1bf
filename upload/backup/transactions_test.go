package backup_test

import (
	"testing"

	"github.com/tierfs/tierfs/internal/broker/kafka"
)

func TestPiecesWithoutTransactionsAreMarked(t *testing.T) {
	w := newWorld(t, 1)
	n := w.nodes[0]
	for _, transactional := range []bool{false, true, false} {
		first := newBatch(n.part().End, w.epoch, nil)
		if transactional {
			const attributesAt, producerAt, transactionalBit = 22, 43, 1 << 4
			first[attributesAt] |= transactionalBit
			clear(first[producerAt : producerAt+8])
			kafka.SealBatch(first)
		}
		w.log = append(w.log, first)
		n.part().Append(first)
		w.commit(10)
		w.rounds(1)

		pieces := w.index(n).Partitions[0].Pieces
		if last := pieces[len(pieces)-1]; last.NoTransactions == transactional {
			t.Errorf("with transactional = %v, got %+v", transactional, last)
		}
	}
}
