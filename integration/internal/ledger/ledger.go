// Package ledger writes records to a Kafka topic, and remembers each of them independently of tierfs
// and of the brokers. A test can then compare any topic, also one in another cluster, with what the
// producers were promised.
package ledger

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

// Target is a topic in a cluster.
type Target struct {
	Options []kgo.Opt // how to connect
	Topic   string
}

func (t Target) client(more ...kgo.Opt) (*kgo.Client, error) {
	quick := kgo.MetadataMinAge(100 * time.Millisecond) // tests move leaders
	return kgo.NewClient(append(append([]kgo.Opt{quick}, t.Options...), more...)...)
}

// Ledger is the record of one topic. Its methods may be called concurrently.
type Ledger struct {
	partitions int32
	keys       int

	mu      sync.Mutex
	entries []entry // by serial number
}

// outcome is what a producer was told about a record.
type outcome int

const (
	unknown outcome = iota
	committed
	aborted
)

// entry is one record that was sent.
type entry struct {
	timestamp time.Time
	offset    int64 // -1 unless the record was acknowledged
	outcome   outcome
	required  bool // see Ledger.Require
	inherited bool // the record was sent before Ledger.Fork
	present   bool // the record is below the end that Ledger.Fork was given
}

// New returns the ledger of an empty topic. If keys is positive, the topic is compacted and has
// that many keys in each partition.
func New(partitions int32, keys int) *Ledger { return &Ledger{partitions: partitions, keys: keys} }

// Partitions returns the number of partitions.
func (l *Ledger) Partitions() int32 { return l.partitions }

// Timestamp returns the timestamp of the record with a serial number, which must have been sent.
func (l *Ledger) Timestamp(serial int) time.Time {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.entries[serial].timestamp
}

// record returns the record with a serial number. The value begins with that number.
func (l *Ledger) record(serial int, timestamp time.Time) *kgo.Record {
	random := rand.New(rand.NewPCG(uint64(serial), 1))
	value := binary.BigEndian.AppendUint64(nil, uint64(serial))
	for range 64 + random.IntN(256) {
		value = binary.BigEndian.AppendUint64(value, random.Uint64())
	}
	key := serial
	if l.keys > 0 {
		key %= l.keys * int(l.partitions)
	}
	return &kgo.Record{
		Partition: int32(serial) % l.partitions, Key: fmt.Append(nil, "key-", key), Value: value, Timestamp: timestamp,
		Headers: []kgo.RecordHeader{{Key: "serial", Value: fmt.Append(nil, serial)}},
	}
}

// next adds an entry, and returns its serial number and its record.
func (l *Ledger) next() (int, *kgo.Record) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.UnixMilli(time.Now().UnixMilli())
	l.entries = append(l.entries, entry{timestamp: now, offset: -1})
	serial := len(l.entries) - 1
	return serial, l.record(serial, now)
}

func (l *Ledger) update(serial int, change func(*entry)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change(&l.entries[serial])
}

// Require marks the records whose outcome is known as records that no disaster may lose. It returns
// the offset after the last committed one of each partition.
func (l *Ledger) Require() map[int32]int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	ends := map[int32]int64{}
	for serial := range l.entries {
		e := &l.entries[serial]
		if e.outcome != unknown && e.offset >= 0 && !e.inherited {
			e.required = true
		}
		if partition := int32(serial) % l.partitions; e.required && e.outcome == committed {
			ends[partition] = max(ends[partition], e.offset+1)
		}
	}
	return ends
}

// Fork returns the ledger of a copy of the topic whose partitions end at the given offsets. The copy
// must have every required record, and no hole before its end.
func (l *Ledger) Fork(ends map[int32]int64) *Ledger {
	l.mu.Lock()
	defer l.mu.Unlock()
	fork := New(l.partitions, l.keys)
	for serial, e := range l.entries {
		e.inherited = true
		e.present = e.offset >= 0 && e.offset < ends[int32(serial)%l.partitions]
		fork.entries = append(fork.entries, e)
	}
	return fork
}
