package main

import (
	"strings"
	"testing"
)

func TestReport(t *testing.T) {
	const events = `not JSON
{"Action":"build-output","Output":"a.go:1: undefined\n"}
{"Time":"2030-01-01T00:00:00Z","Action":"run","Package":"a","Test":"TestGood"}
{"Time":"2030-01-01T00:00:05Z","Action":"cont","Package":"a","Test":"TestGood"}
{"Action":"output","Package":"a","Test":"TestGood","Output":"noise\n"}
{"Time":"2030-01-01T00:00:07Z","Action":"pass","Package":"a","Test":"TestGood"}
{"Action":"pass","Package":"a","Elapsed":7}
{"Time":"2030-01-01T00:00:00Z","Action":"run","Package":"b","Test":"TestBad"}
{"Action":"output","Package":"b","Test":"TestBad/case","Output":"=== RUN   TestBad/case\n"}
{"Action":"output","Package":"b","Test":"TestBad/case","Output":"wrong result\n"}
{"Time":"2030-01-01T00:00:01Z","Action":"fail","Package":"b","Test":"TestBad/case"}
{"Time":"2030-01-01T00:00:03Z","Action":"fail","Package":"b","Test":"TestBad"}
{"Action":"output","Package":"b","Test":"TestHangs","Output":"panic: test timed out\n"}
{"Action":"fail","Package":"b","Elapsed":9}
`
	var out, times strings.Builder
	if err := report(strings.NewReader(events), &out, &times); err != nil {
		t.Fatal(err)
	}
	const wantOut = "not JSON a.go:1: undefined ok a 7.0 s wrong result panic: test timed out"
	if got := strings.Join(strings.Fields(out.String()), " "); got != wantOut {
		t.Errorf("printed %q, want %q", got, wantOut)
	}
	if want := "2.00 pass a TestGood\n3.00 fail b TestBad\n9.00 fail b\n"; times.String() != want {
		t.Errorf("recorded %q, want %q", times.String(), want)
	}
}
