//go:build system

package restore

import (
	"bytes"
	"io"
	"testing"

	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/bucket/remote"
	"github.com/tierfs/tierfs/internal/objstore"
)

// encrypt replaces the node's uploads of a partition with encrypted ones.
func (n *node) encrypt(store *bucket.Bucket, key *codec.Key, at string) {
	for i, rec := range n.logs[at].records {
		log, _ := n.Bytes(n.key(at, i, ".log"))
		index, _ := n.Bytes(n.key(at, i, ".index"))
		n.remove(n.key(at, i, ".index"))
		content := remote.Content{Key: key, Log: objstore.BytesBody(log), Index: &remote.SidecarFile{Suffix: ".index", Size: rec.IndexSize, R: bytes.NewReader(index)}}
		encoded, err := remote.Encode(n.t.Context(), store, content.Describe(rec), content)
		if err != nil {
			n.t.Fatal(err)
		}
		n.logs[at].records[i] = encoded.Marker
		for _, body := range encoded.Bodies {
			stored, err := io.ReadAll(body.Reader())
			if err != nil {
				n.t.Fatal(err)
			}
			n.Object(n.key(at, i, body.Suffix), stored, remote.Metadata(encoded.Marker))
		}
	}
}

// A replica that encrypts is recognized, causes no conflict, and replaces a lost object.
func TestIggyEncryptedReplica(t *testing.T) {
	key, err := codec.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	n, dir := newNode(t), t.TempDir()
	o := n.options(t, dir)
	o.Store = bucket.New(o.Store, codec.StaticKeys{key})
	replica := &node{Bucket: n.Bucket, t: t, name: "replica", clock: n.clock, logs: map[string]*nodeLog{}}
	replica.create(iggyPartition)
	n.upload(iggyPartition, 3, replica)
	n.describe(false)
	replica.encrypt(o.Store, key, iggyPartition)
	replica.describe(false)
	n.remove(n.key(iggyPartition, 1, ".log"))
	mustRun(t, o)
	n.want(t, dir, iggyPartition, n.logs[iggyPartition].records, 3*perSegment)
}
