// Command consumer reads three records of the topic u in a group, commits, and prints the offset of the
// first one.
package main

import (
	"context"
	"fmt"
	"log"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/tierfs/tierfs/integration/internal/ledger"
)

func main() {
	server := ledger.Target{Options: []kgo.Opt{kgo.SeedBrokers("127.0.0.1:9092")}, Topic: "u"}
	progress, err := ledger.Consume(context.Background(), server, 1, "analytics", 3)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(progress.First[0])
}
