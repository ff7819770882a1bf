package chunkcache_test

import (
	"context"
	"fmt"
	"log"
	"log/slog"
	"os"

	"github.com/tierfs/tierfs/chunkcache"
	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/sim"
	"github.com/tierfs/tierfs/internal/objstore/storetest"
)

// The first read of an object goes to the store. Later reads of those bytes do not need the store.
func Example() {
	ctx, store := context.Background(), sim.New(sim.Options{})
	data := []byte("first second third")
	object := chunkcache.Object{Key: "orders-0/segment", Size: int64(len(data))}
	check(storetest.ErrOf(store.Put(ctx, object.Key, objstore.BytesBody(data), objstore.PutOptions{})))

	path, err := os.MkdirTemp("", "cache")
	check(err)
	defer os.RemoveAll(path)
	dir, err := os.Open(path)
	check(err)
	defer dir.Close()
	cache, err := chunkcache.New(chunkcache.Options{Dir: int(dir.Fd()), Store: store, Log: slog.New(slog.DiscardHandler)})
	check(err)
	defer cache.Close()

	buffer := make([]byte, 5)
	check(cache.ReadAt(ctx, object, buffer, 0))
	fmt.Printf("from the store: %s\n", buffer)

	check(store.Delete(ctx, object.Key))
	check(cache.ReadAt(ctx, object, buffer, 13))
	fmt.Printf("from the cache: %s\n", buffer)
	// Output:
	// from the store: first
	// from the cache: third
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
