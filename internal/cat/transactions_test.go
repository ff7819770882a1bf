package cat

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// A follower's segment can begin with its leader's cleaned batches and end with uncleaned ones, so a
// gap shows a commit only if the replica's own cleaner was at work.
func TestOpenTransactionInSparseSegment(t *testing.T) {
	for cleaner, want := range map[bucket.CleanerProgress]int{{}: 1, {InPass: true}: 2, {Offset: 6}: 2} {
		b := catalogtest.New(t)
		r := b.Replica("a", 1, 0)
		l := r.Log("t-0")
		l.Compacted = true
		l.Sparse = true
		l.Cleaner = &cleaner
		upload(l, 0, append(encode(0, 0, 0, -1, []writtenRecord{{}}), encode(5, 5, 1<<4, 9, []writtenRecord{{offset: 5}})...))
		r.PutManifests()
		if lines, report := cat(t, b, Options{}); len(lines) != want || report.Complete() != (want == 2) {
			t.Errorf("%+v: got %d records, want %d; %+v", cleaner, len(lines), want, report)
		}
	}
}

// The second stream finds no marker either, but the log cleaner has kept the transaction's record.
func TestLongTransactionInCleanedLog(t *testing.T) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	l := r.Log("t-0")
	l.Compacted, l.Contiguous = true, true
	upload(l, 0, encode(0, 0, 1<<4, 9, []writtenRecord{{}}))
	l.Upload(2, 3, 4, 5, 6, 7, 8, 9, 10)
	r.PutManifests()
	if lines, report := cat(t, b, Options{}); len(lines) != 9 || report.Partitions[0].Open != nil {
		t.Errorf("got %d records, and %+v", len(lines), report)
	}
}

// A transaction of any length needs bounded memory, so its batches are read twice.
func TestLongTransaction(t *testing.T) {
	for _, aborted := range []bool{false, true} {
		b := catalogtest.New(t)
		r := b.Replica("a", 1, 0)
		l := r.Log("t-0")
		upload(l, 0, encode(0, 0, 1<<4, 9, []writtenRecord{{}}))
		l.Upload(1, 2, 3, 4, 5, 6, 7, 8, 9, 10)
		if aborted {
			l.Pieces = append(l.Pieces, kafka.AbortBatch(kafka.Transaction{ProducerID: 9}, 10, 0))
		}
		r.PutManifests()
		r.Backup()
		var gets atomic.Int32
		b.SetHook(func(_ context.Context, op, key string) error {
			if op == "get" && strings.HasSuffix(key, ".log") {
				gets.Add(1)
			}
			return nil
		})
		lines, report := cat(t, b, Options{})
		if open := report.Partitions[0].Open; (aborted && (len(lines) != 9 || open != nil || gets.Load() <= 10)) || (!aborted && (len(lines) != 0 || open == nil || *open != 0)) {
			t.Errorf("aborted=%v: got %d records with %d requests, and %+v", aborted, len(lines), gets.Load(), report)
		}
	}
}
