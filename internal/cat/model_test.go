//go:build nightly

package cat

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/kafka"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// TestModel compares the output for random logs and limits with the records that were written.
func TestModel(t *testing.T) {
	for seed := range uint64(24) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			m := &model{Rand: rand.New(rand.NewPCG(seed, 0)), open: map[int64]*kafka.Role{}}
			b, start := m.store(t)
			for round := range 5 {
				o := Options{Uncommitted: m.IntN(3) == 0}
				from := start
				if round > 0 && m.IntN(2) == 0 {
					from += m.Uint64N(m.next - start + 1)
					o.Offset = &from
				}
				if round > 0 && m.IntN(2) == 0 {
					o.Since = time.UnixMilli(1000 + m.Int64N(int64(m.next)+40))
				}
				if round > 0 && m.IntN(2) == 0 {
					o.Until = time.UnixMilli(max(o.Since.UnixMilli(), 1000+int64(from)) + m.Int64N(300))
				}
				if round > 0 && m.IntN(2) == 0 {
					o.Count = 1 + m.Int64N(200)
				}
				if round > 0 && from < m.next && m.IntN(2) == 0 {
					o.EndOffset = from + 1 + m.Uint64N(m.next-from)
				}
				m.check(t, b, o, from)
			}
		})
	}
}

// store writes segments of one or several blocks and a tail, and returns the log start offset.
func (m *model) store(t *testing.T) (*catalogtest.Bucket, uint64) {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	r.Private = m.IntN(2) == 0
	l := r.Log("t-0")
	var shift kafka.Shift
	if r.Private && m.IntN(2) == 0 {
		shift = 5 // the segments are attached, and the tail has the served producer ids
	}
	for range 1 + m.IntN(12) {
		start := m.next
		upload(l, start, m.batches([]int{1, 5, 10, 20, 20, 90}[m.IntN(6)]))
	}
	for range m.IntN(4) {
		l.Pieces = append(l.Pieces, m.batches(1+m.IntN(10)))
		if err := shift.Batches(l.Pieces[len(l.Pieces)-1]); err != nil {
			t.Fatal(err)
		}
	}
	start := m.Uint64N(l.Markers[0].End + 1)
	r.Files[bucket.LogStartFile] = fmt.Appendf(nil, "0\n1\nt 0 %d\n", start)
	r.PutManifests()
	r.Backup()
	for _, key := range b.Keys() {
		if content, _ := b.Bytes(key); shift != 0 && strings.Contains(key, "/manifest-") {
			manifest := must(bucket.DecodeManifest[bucket.Manifest](content))
			reg := manifest.Registry[manifest.Incarnation]
			reg.Shift = shift
			manifest.Registry[manifest.Incarnation] = reg
			b.Object(key, must(bucket.EncodeManifest(manifest)), nil)
		}
	}
	return b, start
}

// wanted returns the records that the options select if no transaction stops the output.
func (m *model) wanted(o Options, from uint64) (want []writtenRecord) {
	for _, r := range m.records {
		switch at := time.UnixMilli(r.timestamp); {
		case r.offset < from, !o.Uncommitted && r.outcome != nil && *r.outcome != kafka.Commit, len(want) == 0 && at.Before(o.Since):
		case !o.Until.IsZero() && !at.Before(o.Until), o.Count > 0 && int64(len(want)) == o.Count, o.EndOffset > 0 && r.offset >= o.EndOffset:
			return want
		default:
			want = append(want, r)
		}
	}
	return want
}

func (m *model) check(t *testing.T, b *catalogtest.Bucket, o Options, from uint64) {
	lines, report := cat(t, b, o)
	p, want := report.Partitions[0], m.wanted(o, from)
	isHeldBack := !o.Until.IsZero() && p.Open != nil && p.Err != nil && strings.Contains(p.Err.Error(), "began before --until")
	if (p.Err != nil && !isHeldBack) || p.End != m.next {
		t.Fatalf("%+v from %d: got %+v, want the end %d", o, from, p, m.next)
	}
	isOpen := func(r writtenRecord) bool { return !o.Uncommitted && r.outcome != nil && *r.outcome == kafka.Member }
	if p.Open != nil { // the output may stop only in an open transaction
		if i := slices.IndexFunc(m.records, func(r writtenRecord) bool { return r.offset >= *p.Open }); !isOpen(m.records[i]) {
			t.Fatalf("%+v from %d: stopped at offset %d, which is not in an open transaction", o, from, *p.Open)
		}
		all := len(want)
		want = slices.DeleteFunc(want, func(r writtenRecord) bool { return r.offset >= *p.Open })
		if len(want) < all && !o.Until.IsZero() && !isHeldBack {
			t.Fatalf("%+v from %d: an open transaction holds back records before the time, without an error", o, from)
		}
	}
	if len(lines) != len(want) {
		t.Fatalf("%+v from %d: got %d records, want %d", o, from, len(lines), len(want))
	}
	for i, l := range lines {
		got := writtenRecord{offset: l.Offset, timestamp: l.Timestamp, key: l.key(), value: l.value(), outcome: want[i].outcome}
		for _, h := range l.Headers {
			got.headers = append(got.headers, header(string(h.key()), h.value()))
		}
		if !reflect.DeepEqual(got, want[i]) || l.Topic != "t" {
			t.Fatalf("%+v from %d: got %+v, want %+v", o, from, got, want[i])
		}
	}
	if len(lines) > 0 && slices.ContainsFunc(m.records, func(r writtenRecord) bool {
		return isOpen(r) && (r.offset > lines[0].Offset || (o.Since.IsZero() && r.offset >= from)) && r.offset < lines[len(lines)-1].Offset
	}) {
		t.Fatalf("%+v from %d: the output has passed an open transaction", o, from)
	}
}
