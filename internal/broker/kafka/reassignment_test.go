package kafka

import (
	"regexp"
	"strings"
	"testing"
)

// The error about a plan names the entry, the field and the value.
func TestWrongEntries(t *testing.T) {
	for entry, want := range map[string]string{
		`{"topic":"orders","partition":null,"replicas":[1]}`:            `entry 2 of "partitions": "partition" is null: write a whole number`,
		`{"topic":"orders","replicas":[1]}`:                             `"partition" is missing`,
		`{"topic":"orders","partition":-1,"replicas":[1]}`:              `"partition" is -1`,
		`{"topic":"orders","partition":1.0,"replicas":[1]}`:             `"partition" is 1.0`,
		`{"topic":"orders","partition":2147483648,"replicas":[1]}`:      `"partition" is 2147483648`,
		`{"topic":"orders","partition":0,"replicas":[1.0]}`:             `a replica of orders-0 is 1.0: write a broker id as a whole number`,
		`{"topic":"orders","partition":0,"replicas":[1,null]}`:          `a replica of orders-0 is null`,
		`{"topic":"orders","partition":0,"replica":[1]}`:                `orders-0 has no "replicas"`,
		`{"topic":null,"partition":0,"replicas":[1]}`:                   `"topic" is null`,
		`{"topic":"orders ","partition":0,"replicas":[1]}`:              `"topic" is "orders "`,
		`{"partition":0,"replicas":[1]}`:                                `"topic" is missing`,
		`{"topic":"a","partition":0,"replicas":[2]}`:                    `a-0 is listed twice`,
		`{"topic":"b","partition":0,"replicas":[1],"log_dirs":["ANY"]}`: `"log_dirs" of b-0 has "ANY"`,
		`null`: `"partition" is missing`,
		`{"topic":"b","partition":0,"replicas":[1]}]} {"partitions":[`: `two plans`,
	} {
		_, err := ParseReassignment(`{"partitions":[{"topic":"a","partition":0,"replicas":[1]},` + entry + `]}`)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %s", entry, err, want)
		}
	}
}

func FuzzParseReassignment(f *testing.F) {
	f.Add(example)
	f.Add(`{"partitions":[{"topic":"a","partition":"1","replicas":["1"],"log_dirs":["/d"]}]}`)
	directory := regexp.MustCompile(`^[A-Za-z0-9._-]+-(0|[1-9][0-9]*)$`)
	f.Fuzz(func(t *testing.T, text string) {
		plan, _ := ParseReassignment(text)
		for name := range plan.ForNode("1") {
			if !directory.MatchString(name) {
				t.Errorf("%q is not the name of a partition", name)
			}
		}
	})
}
