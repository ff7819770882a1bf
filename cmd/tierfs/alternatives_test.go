package main

import (
	"strings"
	"testing"
)

// A flag or an argument that belongs to another of the four commands names exactly those commands.
func TestWrongAlternative(t *testing.T) {
	t.Chdir(t.TempDir())
	from := strings.Join(storeWithTopics(t), " ")
	empty := t.TempDir()
	for args, want := range map[string]string{
		"restore --topic orders":            "attach seed rehydrate",
		"restore --bootstrap-server b:1":    "attach",
		"restore --reassignment plan.json":  "seed",
		"restore --off":                     "rehydrate",
		"restore " + from + " orders":       "attach seed rehydrate",
		"restore " + from + " orders-0":     "seed",
		"attach --gaps cut":                 "restore",
		"attach --volume kafka-1":           "restore",
		"attach --partition 0":              "seed",
		"attach " + from + " " + empty:      "restore",
		"seed --from fs:/x":                 "restore attach",
		"seed --rename a=b":                 "attach",
		"seed --topic orders " + empty:      "restore",
		"rehydrate --store fs:/x":           "restore attach",
		"rehydrate fs:/x":                   "restore attach",
		"rehydrate " + empty:                "restore",
		"rehydrate --dry-run":               "",
		"restore --gasp cut":                "",
		"restore --from ftp://x --create d": "",
		"restore --from ftp://x " + empty:   "",
		"evict --gaps cut":                  "",
	} {
		_, err := runHere(t, nil, strings.Fields(args)...)
		if err == nil {
			t.Fatalf("tierfs %s has succeeded", args)
		}
		var named []string
		for _, a := range alternatives {
			if strings.Contains(err.Error(), a.purpose+", use `tierfs "+a.name+"`") {
				named = append(named, a.name)
			}
		}
		if got := strings.Join(named, " "); got != want {
			t.Errorf("tierfs %s points to %q, want %q: %v", args, got, want, err)
		}
	}
}

func TestHelpNamesAlternatives(t *testing.T) {
	for _, own := range alternatives {
		help, err := runHere(t, nil, "help", own.name)
		must(t, err)
		for _, a := range alternatives {
			if strings.Contains(help, "To "+a.purpose+`, use "tierfs `+a.name) == (a.name == own.name) {
				t.Errorf("the help of %s is wrong about %s:\n%s", own.name, a.name, help)
			}
		}
	}
}
