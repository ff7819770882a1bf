package check

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/tierfs/tierfs/internal/broker/segment/segmenttest"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/tail"
	"github.com/tierfs/tierfs/internal/bucket/tail/tailtest"
)

// backedUp is a volume whose backup has two packs.
type backedUp struct {
	*checked
	index, pack string // keys
}

func newBackedUp(t *testing.T) backedUp {
	c := backedUp{checked: newChecked(t)}
	c.write(bucket.MetaFile, "version=1\ncluster.id=c\nnode.id=1\n")
	c.write(".tierfs/tails", "")
	c.write(".tierfs/epoch", `{"location":{"url":"sim:","prefix":"p"}}`)
	c.index, c.pack = c.backUp()
	return c
}

// backUp stores a new index with new packs, and returns the keys of the index and of its last pack.
func (c *checked) backUp() (index, pack string) {
	first, _, _ := segmenttest.Kafka(20, 1, 2, 50)
	second, _, _ := segmenttest.Kafka(22, 1, 2, 50)
	at, x := tailtest.Write(c.t, bucket.Plain(c.store), "p/v", tail.Index{Volume: "0123456789abcdef0123456789abcdef", Cluster: "c"},
		tailtest.Partition{Partition: tail.Partition{Name: "orders-0", TopicID: "t"}, Data: [][]byte{first, second}})
	return at.IndexKey(), at.PackKey(x.Partitions[0].Pieces[1].Pack)
}

func TestBackup(t *testing.T) {
	flip := func(b []byte) []byte { b[len(b)/2] ^= 1; return b }
	for name, test := range map[string]struct {
		damage     func(c backedUp)
		want, deep string // the only finding; empty if there is none
	}{
		"intact":        {func(backedUp) {}, "", ""},
		"lost pack":     {func(c backedUp) { c.delete(c.pack) }, "of orders-0, is not in the store", "is not in the store"},
		"short pack":    {func(c backedUp) { c.put(c.pack, 20) }, "has 20 bytes", "has 20 bytes"},
		"flipped bit":   {func(c backedUp) { c.store.Corrupt(c.pack, flip) }, "", "does not match its checksums"},
		"damaged index": {func(c backedUp) { c.store.Corrupt(c.index, flip) }, "index is unusable", "index is unusable"},
		"first round":   {func(c backedUp) { c.delete(c.index) }, "", ""},
		"lost index": {func(c backedUp) {
			c.delete(c.index)
			c.store.Touch(c.pack, time.Now().Add(-time.Hour))
		}, "its packs are unusable", "its packs are unusable"},
		"pack replaced during the check": {func(c backedUp) {
			merge := sync.OnceFunc(func() { c.backUp() })
			c.delete(c.pack)
			c.store.SetHook(func(_ context.Context, op, key string) error {
				if op == "head" && key == c.pack {
					merge()
				}
				return nil
			})
		}, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			for deep, want := range map[bool]string{false: test.want, true: test.deep} {
				c := newBackedUp(t)
				test.damage(c)
				_, all, err := c.run(func(o *Options) { o.Deep = deep })
				c.do(err)
				var found []string // a deep check also finds that the segments have no real records
				for _, f := range all {
					if strings.HasPrefix(f, backupPath) {
						found = append(found, f)
					}
				}
				if len(found) != min(len(want), 1) || !strings.Contains(strings.Join(found, ""), want) {
					t.Errorf("deep: %v: found %q, want %q", deep, found, want)
				}
			}
		})
	}
}
