package volume

import (
	"bytes"
	"encoding/binary"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/metrics/alert"
	"github.com/tierfs/tierfs/metrics/status"
)

const (
	topicFile  = "t-0/partition.metadata"
	epochsFile = "t-0/leader-epoch-checkpoint"
)

// kafkaReplicas returns two volumes with the files that identify a Kafka log.
func kafkaReplicas(t *testing.T) (healthy, damaged *world) {
	all := replicas(t, 2, 2)
	for _, w := range all {
		w.write(topicFile, []byte("version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAQ\n"))
		w.write(epochsFile, []byte("0\n2\n0 0\n3 20\n"))
	}
	return all[0], all[1]
}

// Without a running digest, only a copy from the same log may replace a damaged segment.
func TestGoodCopyIsFromTheSameLog(t *testing.T) {
	writing := func(name, content string) func(*world) {
		return func(w *world) { w.write(name, []byte(content)) }
	}
	for what, c := range map[string]struct {
		change func(damaged *world)
		adopts bool
	}{
		"the same log":    {func(*world) {}, true},
		"trimmed epochs":  {writing(epochsFile, "0\n1\n3 25\n"), true},
		"a later epoch":   {writing(epochsFile, "0\n3\n0 0\n3 20\n4 40\n"), true},
		"another epoch":   {writing(epochsFile, "0\n2\n0 0\n2 20\n"), false},
		"no epochs":       {writing(epochsFile, "0\n0\n"), false},
		"another topic":   {writing(topicFile, "version: 0\ntopic_id: AAAAAAAAAAAAAAAAAAAAAg\n"), false},
		"another end":     {writing("t-0/"+name(30), ""), false},
		"a compacted log": {writing("t-0/.tierfs-partition", `{"compacted":true}`), false},
	} {
		runInBubble(t, what, func(t *testing.T) {
			healthy, damaged := kafkaReplicas(t)
			healthy.tune = compressing(bucket.CompressAlways)
			healthy.reopen()
			healthy.do(healthy.upload("t-0", 0))

			damaged.write("t-0/"+name(0), damages["a flipped bit"](bytes.Clone(damaged.logs[0])))
			c.change(damaged)
			damaged.reopen()
			damaged.do(damaged.upload("t-0", 0))

			got, good := damaged.segment("t-0", 0), healthy.segment("t-0", 0).Record
			if adopted := got.Record.UploadID == good.UploadID; adopted != c.adopts {
				t.Fatalf("adopted: %v, with the marker %+v", adopted, got.Record)
			}
			good.Incarnation, good.RefID = got.Record.Incarnation, got.Record.RefID
			if c.adopts && (got.Record != good || damaged.v.Table.stamps.isValid(got.File)) {
				t.Errorf("the marker is %+v instead of %+v, or the damaged file has a stamp", got.Record, good)
			}
		})
	}
}

// Log recovery may still truncate the log at a segment that is damaged.
func TestGoodCopyWaitsForTheCheckpoints(t *testing.T) {
	bubble(t, func(t *testing.T) {
		healthy, damaged := kafkaReplicas(t)
		healthy.do(healthy.upload("t-0", 0))
		damaged.withoutIndexes()
		damaged.write("t-0/"+name(0), nil)
		damaged.write("recovery-point-offset-checkpoint", []byte("0\n1\nt 0 0\n"))
		damaged.reopen()
		damaged.wantRefused(damaged.upload("t-0", 0), layout.RecoveryPoint)

		damaged.write("recovery-point-offset-checkpoint", []byte("0\n1\nt 0 1000\n"))
		damaged.do(damaged.upload("t-0", 0))
		if got := damaged.segment("t-0", 0).Record; got.LogHash != healthy.segment("t-0", 0).Record.LogHash {
			t.Errorf("the marker is %+v", got)
		}
	})
}

// A segment that ends before its successor is reported only if its indexes have the missing offsets.
func TestTruncatedOrSparse(t *testing.T) {
	stem := "t-0/" + segment.FormatBaseOffset(0)
	timeIndex := func(last uint32) func(*world) {
		return func(w *world) {
			w.withoutIndexes()
			w.write(stem+".timeindex", binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint64(nil, 1), last))
		}
	}
	for what, c := range map[string]struct {
		batches  int // of 8
		change   func(*world)
		reported bool
	}{
		"truncated":                 {2, func(*world) {}, true},
		"emptied":                   {0, func(*world) {}, true},
		"without its last batch":    {7, timeIndex(39), true},
		"written with a gap":        {7, timeIndex(34), false},
		"emptied by the cleaner":    {0, (*world).withoutIndexes, false},
		"an index of another range": {7, timeIndex(40), false},
	} {
		runInBubble(t, what, func(t *testing.T) {
			w := newWorld(t, 2)
			log := alert.Watch(slog.New(slog.DiscardHandler))
			w.tune = func(opt *Options) { opt.Log = log }
			w.do(os.Truncate(filepath.Join(w.path, stem+".log"), int64(len(w.logs[0])/8*c.batches)))
			c.change(w)
			sharing(w)

			err := w.upload("t-0", 0)
			s := w.segment("t-0", 0)
			if reported := len(alert.Active(log)) > 0; reported != c.reported || !s.CountsAsUploaded() {
				t.Fatalf("alerts %v, segment %+v, %v", alert.Active(log), s, err)
			}
			isOrdinary := s.Anomaly() == "" && s.Record.Shared()
			if c.batches > 0 && (isOrdinary == c.reported || s.Record.End != uint64(5*c.batches-1)) {
				t.Errorf("the marker is %+v", s.Record)
			}
		})
	}
}

// The written digest identifies the good copy without leader epochs, and outlasts the daemon.
func TestGoodCopyByWrittenDigest(t *testing.T) {
	for what, encrypted := range map[string]bool{"plain": false, "encrypted": true} {
		runInBubble(t, what, func(t *testing.T) {
			all := replicas(t, 2, 0)
			healthy, damaged := all[0], all[1]
			keys := healthy.newKeys()
			for _, w := range all {
				w.claimsExpire = true
				w.reopen()
				if encrypted {
					w.useKeys(keys)
				}
				w.writeSegment(nil)
			}

			damaged.damageWritten(15) // the leader epoch
			damaged.wantRefused(damaged.upload("t-0", writtenStart), status.ReasonChanged)
			damaged.do(damaged.upload("t-0", writtenStart))
			healthy.do(healthy.upload("t-0", writtenStart))

			damaged.reopen()
			damaged.wantRefused(damaged.evict("t-0", writtenStart), status.ReasonChanged)
			damaged.do(damaged.upload("t-0", writtenStart))
			damaged.wantRefused(damaged.evict("t-0", writtenStart), status.ReasonDamaged) // its checksums are right
			damaged.do(damaged.v.Transfers.EvictOnRequest(t.Context(), damaged.partition("t-0"), damaged.written()))
			if got, want := damaged.written().Record, healthy.written().Record; got.UploadID != want.UploadID {
				t.Errorf("the marker is %+v, want %+v", got, want)
			}
		})
	}
}

// The accident that has damaged a segment may have hit the partition's small files too.
func TestGoodCopyWithDamagedSmallFiles(t *testing.T) {
	bubble(t, func(t *testing.T) {
		healthy, damaged := kafkaReplicas(t)
		healthy.do(healthy.upload("t-0", 0))

		damaged.write("t-0/"+name(0), damages["a flipped bit"](bytes.Clone(damaged.logs[0])))
		damaged.reopen()
		p, _ := damaged.v.Table.PartitionOf("t-0")
		_, err := p.logFiles()
		damaged.do(err)
		damaged.write(topicFile, nil)
		damaged.write(epochsFile, nil)

		damaged.do(damaged.upload("t-0", 0))
		if got := damaged.segment("t-0", 0).Record; got.UploadID != healthy.segment("t-0", 0).Record.UploadID {
			t.Errorf("the marker is %+v", got)
		}
	})
}
