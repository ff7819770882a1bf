package main

import (
	"encoding"
	"encoding/json"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/tierfs/tierfs/cmd/tierfs/bench"
	"github.com/tierfs/tierfs/cmd/tierfs/estimate"
	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/catalog/overview"
	"github.com/tierfs/tierfs/internal/catalog/topicreport"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/recovery/attach"
	"github.com/tierfs/tierfs/internal/recovery/check/drill"
	"github.com/tierfs/tierfs/internal/recovery/realign"
	"github.com/tierfs/tierfs/metrics/status"
)

// TestJSONReports compares the fields of the JSON reports with a golden file. Scripts rely on them, so a
// change may only add lines.
func TestJSONReports(t *testing.T) {
	const golden = "testdata/json_reports.txt"
	var lines []string
	for name, value := range map[string]any{
		"attach": attach.Report{}, "attach-generate": attach.Proposal{}, "bench": bench.Report{}, "drill": drill.Report{},
		"estimate": estimate.Result{}, "evict": report.Eviction{}, "ls": []admin.Segment{}, "offsets": topicreport.Offsets{},
		"realign": realign.Report{}, "restore": restoreReport{}, "status": status.Status{}, "status-cluster": overview.Report{},
		"stream": admin.Line{}, "topics": topicreport.Report{},
	} {
		lines = append(lines, jsonFields(name, reflect.TypeOf(value), false)...)
	}
	slices.Sort(lines)
	want := strings.Join(lines, "\n") + "\n"
	if *writeReference {
		must(t, os.WriteFile(golden, []byte(want), 0o644))
	}

	got, err := os.ReadFile(golden)
	must(t, err)
	if diff := cmp.Diff(string(got), want); diff != "" {
		t.Errorf("%s is stale; if no field is removed or changed, run `make reference`\n%s", golden, diff)
	}
}

// jsonFields returns the path and the type of each value in the JSON of t. A question mark follows the type
// of an optional value.
func jsonFields(path string, t reflect.Type, optional bool) (lines []string) {
	line := func(kind string) []string { return []string{path + " " + kind + human.When(optional, "?")} }
	switch kind := t.Kind(); {
	case kind == reflect.Pointer:
		return jsonFields(path, t.Elem(), optional)
	case t == reflect.TypeFor[time.Time]():
		return line("time")
	case t.Implements(reflect.TypeFor[encoding.TextMarshaler]()):
		return line("string")
	case t.Implements(reflect.TypeFor[json.Marshaler]()) && kind != reflect.Struct, kind == reflect.Interface:
		return line("any")
	case kind == reflect.Slice, kind == reflect.Array:
		return jsonFields(path+"[]", t.Elem(), optional)
	case kind == reflect.Map:
		return jsonFields(path+"{}", t.Elem(), optional)
	case kind == reflect.Bool, kind == reflect.String:
		return line(kind.String())
	case kind != reflect.Struct:
		return line("number")
	}

	for f := range t.Fields() {
		name, options, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous && name == "":
			lines = append(lines, jsonFields(path, f.Type, false)...)
		case f.IsExported() && name != "-":
			if name == "" {
				name = f.Name
			}
			lines = append(lines, jsonFields(path+"."+name, f.Type, strings.Contains(options, "omit"))...)
		}
	}
	return lines
}
