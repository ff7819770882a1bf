// Package catalogtest fills an in-memory store as tierfs does, for tests of code that works from
// the store alone.
package catalogtest

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"io"
	"maps"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/zeebo/xxh3"

	"github.com/tierfs/tierfs/internal/broker/layout"
	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/marker"
)

// PerSegment is the number of records in a segment. They form ten batches.
const PerSegment = 40

// These constants are the key prefix, and the name and id of the volume.
const (
	Prefix = "p"
	Volume = "v"
	ID     = "00112233445566778899aabbccddeeff"
)

// Bucket is an in-memory store. Its own methods write one volume without shared objects. See also
// [Bucket.Replica].
type Bucket struct {
	*sim.Store
	Payload  int               // size of each record, in bytes
	Metadata map[string]string // additional metadata of each segment
	// SidecarObject stores all sidecar files of a segment in one object. Otherwise each file is an object.
	SidecarObject bool
	markers       map[string]bucket.Markers         // of each partition's last incarnation, by path
	uploads       map[bucket.Folder]marker.UploadID // the last upload in each folder
	t             testing.TB
	clock         int64 // in seconds; advances by one per segment
}

// New returns an empty bucket.
func New(t testing.TB) *Bucket {
	return &Bucket{Store: sim.New(sim.Options{}), Payload: 2000, markers: map[string]bucket.Markers{}, uploads: map[bucket.Folder]marker.UploadID{}, t: t, clock: 1000}
}

// Object stores an object.
func (b *Bucket) Object(key string, content []byte, metadata map[string]string) {
	b.t.Helper()
	_, err := b.Put(context.Background(), key, objstore.BytesBody(content), objstore.PutOptions{Metadata: metadata})
	if err != nil {
		b.t.Fatal(err)
	}
}

// AdvanceModTime sets the modification time of an object to one second after that of the previous object.
func (b *Bucket) AdvanceModTime(key string) {
	b.clock++
	b.Touch(key, time.Unix(b.clock, 0))
}

// Claim stores the owner object and a heartbeat whose age is sign. If sign is negative, the owner
// writes no heartbeats.
func (b *Bucket) Claim(heartbeatAge time.Duration) {
	owner, err := json.Marshal(bucket.Owner{Volume: ID, Epoch: 3, Nonce: "n", Instance: "m/f/h", WritesHeartbeats: heartbeatAge >= 0, Broker: "cluster.id=C version=1 directory.id=D node.id=7"})
	if err != nil {
		b.t.Fatal(err)
	}
	b.Object(bucket.OwnerKey(Prefix, Volume), owner, nil)
	if heartbeatAge >= 0 {
		b.Object(bucket.HeartbeatKey(Prefix, Volume, 3), []byte("{}"), nil)
		b.Touch(bucket.HeartbeatKey(Prefix, Volume, 3), time.Now().Add(-heartbeatAge))
	}
}

// Segment stores a segment of PerSegment records, each batch under the epoch that epochOf gives for
// its first offset.
func (b *Bucket) Segment(path string, inc marker.Incarnation, start uint64, epochOf func(uint64) int32) marker.Marker {
	b.t.Helper()
	log, index, next := segmenttest.Kafka(start, 10, PerSegment/10, b.Payload)
	for at := 0; at < len(log); at += 12 + int(binary.BigEndian.Uint32(log[at+8:])) { // no checksum covers the epoch
		binary.BigEndian.PutUint32(log[at+12:], uint32(epochOf(binary.BigEndian.Uint64(log[at:]))))
	}
	rec := marker.Marker{
		Start: start, End: next - 1, Size: int64(len(log)), IndexSize: int64(len(index)), MaxTimestamp: int64(next),
		Incarnation: inc, UploadID: marker.NewUploadID(), LogHash: xxh3.Hash128(log).Bytes(),
	}
	r := bucket.Registration{Prefix: bucket.PartitionKey(Prefix, Volume, path, inc)}
	metadata := MetadataOf(rec)
	maps.Copy(metadata, b.Metadata)
	if b.SidecarObject {
		rec.Flags = marker.FlagSidecar
		metadata["formatversion"], metadata["flags"] = "2", fmt.Sprint(rec.Flags)
		b.Object(r.Key(rec, bucket.SidecarSuffix), b.sidecarObject(index, []byte("times")), nil)
	} else {
		b.Object(r.Key(rec, ".index"), index, nil)
		b.Object(r.Key(rec, ".timeindex"), []byte("times"), nil)
	}
	if before := b.markers[path]; len(before) > 0 && before[0].Incarnation != inc {
		delete(b.markers, path)
	}
	b.markers[path] = append(b.markers[path], rec)
	b.Object(r.Key(rec, ".log"), log, metadata)
	b.AdvanceModTime(r.Key(rec, ".log"))
	return rec
}

// MetadataOf returns the object metadata of an upload.
func MetadataOf(rec marker.Marker) map[string]string {
	metadata := map[string]string{
		"formatversion": "1", "startoffset": strconv.FormatUint(rec.Start, 10), "endoffset": strconv.FormatUint(rec.End, 10), "starttimestamp": strconv.FormatInt(rec.FirstTimestamp, 10),
		"maxtimestamp": strconv.FormatInt(rec.MaxTimestamp, 10), "size": strconv.FormatInt(rec.Size, 10), "indexsize": strconv.FormatInt(rec.IndexSize, 10),
		"incarnation": rec.Incarnation.String(), "uploadid": rec.UploadID.String(), "loghash": fmt.Sprintf("%x", rec.LogHash),
	}
	if rec.Flags != 0 {
		metadata["formatversion"], metadata["flags"] = "2", fmt.Sprint(rec.Flags&^marker.FlagShared)
	}
	return metadata
}

// sidecarObject returns a sidecar object that contains both indexes of a segment.
func (b *Bucket) sidecarObject(index, times []byte) []byte {
	r, size, err := remote.NewSidecar([]remote.SidecarFile{
		{Suffix: ".index", Size: int64(len(index)), R: bytes.NewReader(index)},
		{Suffix: ".timeindex", Size: int64(len(times)), R: bytes.NewReader(times)},
	})
	if err != nil {
		b.t.Fatal(err)
	}
	return b.must(io.ReadAll(io.NewSectionReader(r, 0, size)))
}

func (b *Bucket) must(content []byte, err error) []byte {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
	return content
}

// PutManifests stores the manifests of the last incarnations. files are the broker's files in the root
// directory. Each partition has one epoch and no gap.
func (b *Bucket) PutManifests(files map[string][]byte) {
	b.t.Helper()
	volume := bucket.VolumeManifest{Volume: ID, Partitions: map[string]string{}, Files: files}
	for path, markers := range b.markers {
		last := markers[len(markers)-1]
		inc := last.Incarnation
		volume.Partitions[inc.String()] = path
		small := map[string][]byte{bucket.LeaderEpochFile: []byte("0\n1\n0 0\n"), fmt.Sprintf("%020d.snapshot", last.End+1): EmptySnapshot()}
		if id := b.Metadata[layout.TopicIDKey]; id != "" {
			small[bucket.TopicFile] = []byte("version: 0\ntopic_id: " + id)
		}
		b.Object(bucket.ManifestKey(Prefix, Volume, inc), b.must(bucket.EncodeManifest(bucket.Manifest{
			Path: path, Incarnation: inc.String(), Records: markers, Next: last.End + 1,
			Registry: map[string]bucket.Registration{inc.String(): {Path: path, Prefix: bucket.PartitionKey(Prefix, Volume, path, inc)}},
			Files:    small,
		})), nil)
	}
	b.Object(bucket.VolumeManifestKey(Prefix, Volume), b.must(bucket.EncodeManifest(volume)), nil)
}

// EmptySnapshot returns a producer snapshot without producers.
func EmptySnapshot() []byte {
	count := make([]byte, 4)
	crc := crc32.Checksum(count, crc32.MakeTable(crc32.Castagnoli))
	return append(binary.BigEndian.AppendUint32([]byte{0, 1}, crc), count...)
}

// Next stores the segment that follows the last one of a partition.
func (b *Bucket) Next(path string) {
	b.t.Helper()
	last := b.markers[path][len(b.markers[path])-1]
	b.Segment(path, last.Incarnation, last.End+1, First)
}

// First returns epoch 0 for every offset.
func First(uint64) int32 { return 0 }

// CopyTo simulates a copy of the bucket. It returns a store that has all objects under another
// prefix, with their metadata and with the time of the copy. Only heartbeats keep their age.
func (b *Bucket) CopyTo(prefix string) *sim.Store {
	b.t.Helper()
	to := &Bucket{Store: sim.New(sim.Options{}), t: b.t}
	for _, key := range b.Keys() {
		info, err := b.Head(context.Background(), key)
		content, _ := b.Bytes(key)
		copied := prefix + strings.TrimPrefix(key, Prefix)
		to.Object(copied, b.must(content, err), info.Metadata)
		if strings.Contains(key, "/alive-") {
			to.Touch(copied, info.Modified)
		}
	}
	return to.Store
}
