package objstore_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"os"

	"github.com/tierfs/tierfs/internal/objstore"
	"github.com/tierfs/tierfs/internal/objstore/dirstore"
)

// This example uses a directory as the store. The S3, GCS and Azure stores behave the same.
func Example() {
	dir, err := os.MkdirTemp("", "store")
	if err != nil {
		log.Fatal(err)
	}
	defer os.RemoveAll(dir)
	backend, err := dirstore.Open(dir)
	if err != nil {
		log.Fatal(err)
	}
	defer backend.Close()
	store := objstore.Decorate(backend, objstore.Options{}) // adds timeouts and retries

	ctx, key := context.Background(), "orders-0/segment"
	create := objstore.PutOptions{IfAbsent: true}
	if _, err := store.Put(ctx, key, objstore.BytesBody([]byte("first second third")), create); err != nil {
		log.Fatal(err)
	}
	_, err = store.Put(ctx, key, objstore.BytesBody([]byte("other bytes")), create)
	fmt.Println("overwrite refused:", errors.Is(err, objstore.ErrExists))

	body, err := store.GetRange(ctx, key, 6, 6)
	if err != nil {
		log.Fatal(err)
	}
	defer body.Close()
	if _, err := io.Copy(os.Stdout, body); err != nil {
		log.Fatal(err)
	}
	// Output:
	// overwrite refused: true
	// second
}
