package volume

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/tierfs/tierfs/internal/backing"
	"github.com/tierfs/tierfs/internal/broker/segment"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/volume/seed"
)

// snapshotOf returns a producer snapshot with a transaction that began at first.
func snapshotOf(first uint64) []byte {
	be := binary.BigEndian
	body := be.AppendUint64(append(be.AppendUint32(nil, 1), make([]byte, 38)...), first)
	head := be.AppendUint32([]byte{0, 1}, crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli)))
	return append(head, body...)
}

// requestInTransaction describes a partition that ends in a transaction which began at first.
func (p *seedWorld) requestInTransaction(first uint64) seed.Request {
	request := p.request("u-1")
	request.Manifest.Files = map[string][]byte{segment.FormatBaseOffset(p.starts[2]) + ".snapshot": snapshotOf(first)}
	return request
}

func newCachingSeedWorld(t *testing.T) *seedWorld {
	p := newSeedWorld(t)
	withCache(p.world)
	p.reopen()
	p.startBroker()
	return p
}

// firstPage reads the beginning of a seeded segment.
func (p *seedWorld) firstPage(start uint64) error {
	e, err := p.v.Namespace.Lookup(p.dir("u-1"), name(start))
	p.do(err)
	defer e.File.Release()
	src := e.File.ReadLocation()
	defer src.Release()
	page := make([]byte, 4096)
	n, err := src.ReadAt(p.t.Context(), page, 0)
	if err != nil && err != io.EOF {
		return err
	}
	if n == 0 || !bytes.HasPrefix(p.from.logs[start], page[:n]) {
		p.t.Errorf("segment %d has wrong bytes", start)
	}
	return nil
}

func TestSeedKeepsOpenTransactions(t *testing.T) { bubble(t, testSeedKeepsOpenTransactions) }

func testSeedKeepsOpenTransactions(t *testing.T) {
	p := newCachingSeedWorld(t)
	p.do(p.v.Seeder.Seed(t.Context(), p.requestInTransaction(p.starts[1]+1)))
	p.openAsBroker("u-1")
	p.store.SetHook(func(_ context.Context, op, _ string) error {
		if op == "get" {
			return objstore.ErrTransient
		}
		return nil
	})
	p.do(p.firstPage(p.starts[1]))
	if p.firstPage(p.starts[0]) == nil {
		t.Error("a segment without an open transaction was read without the store")
	}
	p.store.SetHook(nil)
	p.do(p.v.Namespace.Unlink(p.dir("u-1"), name(p.starts[1])))
	if left := p.listBacking("u-1"); slices.ContainsFunc(left, func(n string) bool { return strings.HasPrefix(n, backing.StartPrefix) }) {
		t.Errorf("the start file outlives its segment: %v", left)
	}
}

func TestSeedFailsWithoutOpenTransaction(t *testing.T) {
	bubble(t, testSeedFailsWithoutOpenTransaction)
}

func testSeedFailsWithoutOpenTransaction(t *testing.T) {
	p := newCachingSeedWorld(t)
	request := p.requestInTransaction(0)
	p.store.SetHook(func(_ context.Context, op, key string) error {
		if op == "get" && strings.HasSuffix(key, bucket.LogSuffix) {
			return objstore.ErrArchived
		}
		return nil
	})
	if err := p.v.Seeder.Seed(t.Context(), request); !errors.Is(err, objstore.ErrArchived) {
		t.Errorf("got %v", err)
	}
	if left := p.left(seed.StagingDir, seed.UnopenedDir); len(left) > 0 || slices.Contains(p.listBacking("."), "u-1") {
		t.Errorf("the partition is still there: %v", left)
	}
}
