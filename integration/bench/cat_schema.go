package main

import (
	"context"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/tierfs/tierfs/integration/internal/clients"
)

// schemaRecords is the number of records in each topic of the group cat-schema.
const schemaRecords = 600_000

// catSchemaRows compares `tierfs cat --value-format schema` with a Python consumer, each on one
// partition. The time of cat is that of the whole command, whose output goes to /dev/null. The
// consumer only deserializes, and is timed for a second and a half from its first record on.
func catSchemaRows(ctx context.Context, b bench) ([]row, error) {
	const backup = "[backup]\nenabled = true\ninterval = \"2 s\"\n"
	return b.withCatSite(ctx, backup, func(site catSite) ([]row, error) { return site.schemaRows(ctx, b) })
}

func (site catSite) schemaRows(ctx context.Context, b bench) (rows []row, err error) {
	r, reader := site.broker, site.reader
	for _, topic := range []string{"_schemas", "orders", "shipments", "clicks"} {
		if _, err := r.Do(ctx, "create", "topic="+topic); err != nil {
			return nil, err
		}
	}
	records := b.scaled(schemaRecords)
	if _, err := clients.Serdes(ctx, "fill", r.Bootstrap(), fmt.Sprint(records)); err != nil {
		return nil, err
	}
	complete := regexp.MustCompile(fmt.Sprintf(`ends before offset %d\b`, records))
	err = until(ctx, time.Second, func() (bool, error) {
		out, err := reader.cat(ctx, "--value-format=schema", "--offset", fmt.Sprint(records-2), "orders", "shipments", "clicks").CombinedOutput()
		return err == nil && len(complete.FindAll(out, -1)) == 3, nil
	})
	if err != nil {
		return nil, err
	}
	site.link.Latency(scanLatency)
	for _, one := range []struct{ format, topic string }{{"Avro", "orders"}, {"Protobuf", "shipments"}, {"JSON Schema", "clicks"}} {
		cat := side{name: "tierfs", run: func(ctx context.Context) (float64, error) {
			began := time.Now()
			err := runSilently(reader.cat(ctx, "--value-format=schema", one.topic))
			return float64(records) / time.Since(began).Seconds(), err
		}}
		python := side{name: "confluent-kafka's deserializer on local data", run: func(ctx context.Context) (float64, error) {
			out, err := clients.Serdes(ctx, "consume", r.Bootstrap(), one.topic, "1.5")
			if err != nil {
				return 0, err
			}
			return strconv.ParseFloat(strings.TrimSpace(string(out)), 64)
		}}
		result, err := compare(ctx, b.rounds, fmt.Sprintf("`cat` of %s, store at %v", one.format, scanLatency), "records/s", "2", cat, python)
		if err != nil {
			return nil, err
		}
		rows = append(rows, result)
	}
	return rows, nil
}
