//go:build nightly

package readbucket

import (
	"bytes"
	"encoding/json"
	"fmt"
	"math/big"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"testing"

	"github.com/tierfs/tierfs/integration/internal/clients"
	"github.com/tierfs/tierfs/integration/internal/fixture"
	"github.com/tierfs/tierfs/integration/internal/rig"
)

// TestSchemas compares `tierfs cat` with confluent-kafka's deserializers, on what its serializers have
// written. No registry runs.
func TestSchemas(t *testing.T) {
	t.Parallel()
	const perTopic = 1000
	store, _ := fixture.S3Store(t)
	node := fixture.NewNode(t, store, rig.Options{Settings: readBucketSettings})
	node.MustUp()
	b := &readBucket{Node: node, topics: map[string]int{}, env: append(os.Environ(), store.Env...)}
	b.from = []string{"--from", "s3://" + filepath.Base(store.Root) + "/tierfs", "--config", filepath.Join(t.TempDir(), "reader.toml")}
	b.Must(os.WriteFile(b.from[3], []byte(store.Settings), 0o600))
	topics := []string{"orders", "shipments", "clicks", "mixed"}
	for _, topic := range topics {
		b.create(topic, 1)
	}
	b.create("_schemas", 1, "config.cleanup.policy=compact")
	expected, err := clients.Serdes(b.Ctx, "produce", b.Bootstrap(), fmt.Sprint(perTopic))
	b.Must(err)
	b.awaitStored()

	cmd := b.command(b.Ctx, "cat", append([]string{"--key-format=schema", "--value-format=schema"}, topics...)...)
	cmd.Stderr = t.Output()
	printed, err := cmd.Output()
	b.Must(err)
	got := slices.Collect(bytes.Lines(printed))
	want := slices.Collect(bytes.Lines(expected))
	if len(got) != len(want) || len(want) != perTopic*len(topics) {
		t.Fatalf("got %d records, and the deserializers %d", len(got), len(want))
	}
	ids := map[uint32]bool{}
	for i := range got {
		if !reflect.DeepEqual(parseDecoded(t, got[i]), parseDecoded(t, want[i])) {
			t.Fatalf("got\n%sbut the deserializers return\n%s", got[i], want[i])
		}
		var r struct {
			Topic string
			ID    *uint32 `json:"value_schema_id"`
		}
		b.Must(json.Unmarshal(got[i], &r))
		if r.Topic == "orders" && r.ID != nil {
			ids[*r.ID] = true
		}
	}
	if len(ids) != 2 {
		t.Errorf("the evolving topic has the schema ids %v", ids)
	}
	testParquet(t, b)
}

// parseDecoded returns a record's position, key and value, with exact numbers. It removes the null
// members of a Protobuf message, which Python's conversion omits.
func parseDecoded(t *testing.T, line []byte) []any {
	var r map[string]any
	decoder := json.NewDecoder(bytes.NewReader(line))
	decoder.UseNumber()
	if err := decoder.Decode(&r); err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	var exact func(any) any
	exact = func(value any) any {
		switch node := value.(type) {
		case json.Number:
			n, _ := new(big.Rat).SetString(node.String())
			return json.Number(n.String())
		case []any:
			for i := range node {
				node[i] = exact(node[i])
			}
		case map[string]any:
			for name, member := range node {
				node[name] = exact(member)
				if member == nil && r["topic"] == "shipments" {
					delete(node, name)
				}
			}
		}
		return value
	}
	return []any{r["topic"], r["offset"], exact(r["key"]), exact(r["value"])}
}

// testParquet runs the manual's pipe, and reads its file.
func testParquet(t *testing.T, b *readBucket) {
	page, err := os.ReadFile("../../docs/read-bucket.md")
	example := regexp.MustCompile("(?s)## Export a topic to Parquet.*?```sh\n(.*?)```").FindSubmatch(page)
	if example == nil {
		t.Fatalf("docs/read-bucket.md lacks the example: %v", err)
	}
	out := b.shell(t, "{\n"+string(example[1])+`} 2>log || { cat log; false; }
		duckdb -csv -noheader -c "SELECT column_name, column_type FROM (DESCRIBE 'orders.parquet');
			SELECT count(*), count(gift) FROM 'orders.parquet'; SELECT * FROM 'orders.parquet' WHERE id = 9223372036854775806"`)
	const want = `partition,INTEGER
offset,BIGINT
id,BIGINT
customer,VARCHAR
amount,"DECIMAL(20,2)"
placed,TIMESTAMP
gift,BOOLEAN
990,495
0,1,9223372036854775806,c-1,-998999999999999.99,2026-03-01 00:00:01.001,NULL
`
	if out != want {
		t.Errorf("the Parquet file has\n%s\nwant\n%s", out, want)
	}
}
