package manual

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// TestKafkaAssumptions checks that `make test-kafka` runs the tests that the manual names. go test
// ignores a name that matches nothing, so the target would still pass after a test was renamed.
func TestKafkaAssumptions(t *testing.T) {
	const page = "docs/internals/kafka-assumptions.md"
	project := os.DirFS("../../..")

	names := regexp.MustCompile(`Test[A-Z]\w+`).FindAllString(read(t, project, page), -1)
	slices.Sort(names)
	names = slices.Compact(names)

	line := "KAFKA_TESTS := " + strings.Join(names, "|") + "\n"
	if !strings.Contains(read(t, project, "Makefile"), line) {
		t.Errorf("the Makefile lacks the line %q, with the tests of %s", line, page)
	}

	var sources strings.Builder
	for _, dir := range []string{"integration/coldread", "integration/tiering"} {
		files, err := fs.Glob(project, dir+"/*_test.go")
		if err != nil {
			t.Fatal(err)
		}
		for _, file := range files {
			sources.WriteString(read(t, project, file))
		}
	}

	for _, name := range names {
		if !strings.Contains(sources.String(), "func "+name+"(") {
			t.Errorf("%s names %s, which is in no package of `make test-kafka`", page, name)
		}
	}
}
