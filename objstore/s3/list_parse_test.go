package s3

import (
	"encoding/xml"
	"reflect"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3/types"
)

// The entries and the remainder together say what an XML parser finds in the whole document.
func TestCutEntries(t *testing.T) {
	entry := func(key string) string {
		return "<Contents><Key>" + key + "</Key><LastModified>2026-01-02T03:04:05.678Z</LastModified><Other>&quot;</Other><Size>7</Size></Contents>"
	}
	type document struct {
		Contents    []types.Object
		IsTruncated bool
	}
	for name, c := range map[string]struct {
		second string
		cut    int
	}{
		"plain":           {entry("b c"), 2},
		"white space":     {"\n " + entry("b"), 2},
		"an escape":       {entry("b&amp;c"), 0},
		"a line end":      {entry("b\r\n"), 0},
		"CDATA":           {entry("<![CDATA[b]]>"), 0},
		"a comment":       {"<!--" + entry("b") + "-->", 0},
		"not consecutive": {"<Name>n</Name>" + entry("b"), 0},
		"an attribute":    {strings.Replace(entry("b"), "<Contents>", `<Contents a="b">`, 1), 0},
		"two keys":        {entry("b</Key><Key>c"), 0},
		"no size":         {strings.ReplaceAll(entry("b"), "Size", "Other"), 0},
		"unclosed":        {strings.TrimSuffix(entry("b"), "</Contents>") + entry("c"), 0},
	} {
		t.Run(name, func(t *testing.T) {
			whole := "<ListBucketResult>" + entry("a") + c.second + "<IsTruncated>true</IsTruncated></ListBucketResult>"
			if objects, _ := cutEntries([]byte(whole)); len(objects) != c.cut {
				t.Errorf("%d entries are cut, want %d", len(objects), c.cut)
			}
			for length := range len(whole) + 1 { // a response may end anywhere
				var got, want document
				objects, remainder := cutEntries([]byte(whole[:length]))
				errGot := xml.Unmarshal(remainder, &got)
				errWant := xml.Unmarshal([]byte(whole[:length]), &want)
				if objects != nil {
					got.Contents = objects
				}
				if (errGot == nil) != (errWant == nil) || (errGot == nil && !reflect.DeepEqual(got, want)) {
					t.Fatalf("%s: got %+v, %v; want %+v, %v", whole[:length], got, errGot, want, errWant)
				}
			}
		})
	}
}
