package main

import "testing"

func TestRowsFailIfUploadsDoNotKeepUp(t *testing.T) {
	topic := producerTopic{windows: []progress{{produced: 100, uploaded: 900}, {produced: 100, uploaded: 70}, {produced: 100, uploaded: 90}}}
	behind := topic.uploadedShare(2) // without the warm-up
	if behind != 0.8 {
		t.Errorf("uploaded %v of the bytes, want 0.8", behind)
	}
	c := comparison{sides: []side{{name: "local"}, {name: "steady"}, {name: "behind"}}, values: [][]float64{{1}, {1}, {1}}}
	rows := producerTable(c, map[string]float64{"steady": 0.98, "behind": behind},
		[]pairing{{"steady", "local", ""}, {"behind", "local", ""}, {"steady", "behind", ""}})
	if len(rows) != 5 || rows[0].invalid != "" || rows[1].invalid == "" || rows[2].invalid == "" || rows[4].lefts[0] != behind {
		t.Errorf("rows %+v", rows)
	}
}
