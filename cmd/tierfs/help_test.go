//go:build ci

package main

import (
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Every visible command has a group, a description and examples, in its help and its man page.
func TestEveryCommandHasHelp(t *testing.T) {
	root, _ := new(program).commands()
	files, err := texts(root)
	must(t, err)
	for _, c := range visibleCommands(root) {
		name := c.CommandPath()
		if c.Parent() == root && c.GroupID == "" {
			t.Errorf("%s is missing in commandGroups", name)
		}
		if c.Long == "" || !strings.HasPrefix(c.Example, "  # ") || !strings.Contains(c.Example, "tierfs ") {
			t.Errorf("%s needs a Long, and an Example that begins with a comment", name)
			continue
		}
		help, err := runHere(t, nil, strings.Fields(helpLine(c))[1:]...)
		if err != nil || !strings.Contains(help, c.Example) || strings.Contains(help, "[=") {
			t.Errorf("%s: %v; the help lacks the examples, or shows a switch with a value:\n%s", name, err, help)
		}
		for line := range strings.Lines(c.Long) {
			if !strings.Contains(withoutEscapes(files["man/man8/"+pageName(c)+".8"]), strings.TrimSpace(line)) {
				t.Errorf("the man page of %s lacks the line %q", name, line)
			}
		}
		for example := range strings.SplitSeq(c.Example, "\n\n") {
			if !strings.Contains(withoutEscapes(files["man/man8/"+pageName(c)+".8"]), example) {
				t.Errorf("the man page of %s lacks the example\n%s", name, example)
			}
		}
	}
}

// The tierfs command lines of all examples are valid.
func TestExamplesParse(t *testing.T) {
	commandLine := regexp.MustCompile(`(?m)(?:^ +|&& |\| )(?:sudo (?:-\S+ )?)?tierfs ([^|&><#\n]*)`)
	root, _ := new(program).commands()
	for _, c := range visibleCommands(root) {
		lines := commandLine.FindAllStringSubmatch(strings.ReplaceAll(c.Example, "\\\n", ""), -1)
		if len(lines) == 0 {
			t.Errorf("%s: no example runs tierfs", c.CommandPath())
		}
		for _, line := range lines {
			if err := parseCommandLine(line[1]); err != nil {
				t.Errorf("tierfs %s: %v", line[1], err)
			}
		}
	}
}

func TestDidYouMean(t *testing.T) {
	for args, want := range map[string]string{
		"stauts":                             "did you mean `tierfs status`?",
		"stauts --json":                      "did you mean `tierfs status`?",
		"help stauts":                        "did you mean `tierfs status`?",
		"undelete orders":                    "did you mean `tierfs attach`?",
		"umount /x":                          "did you mean `tierfs unmount`?",
		"cache dorp":                         "did you mean `tierfs cache drop`?",
		"frobnicate":                         "`tierfs help` lists the commands",
		"status --topic":                     "did you mean --topics?",
		"status -json":                       "did you mean --json?",
		"status --frobnicate":                "`tierfs help status` lists the flags",
		"mount --cache-sise=1GiB /x":         "did you mean --cache-size?",
		"mount --store-s3-secret-key=x /x":   "set TIERFS_STORE_S3_SECRET_KEY",
		"mount s3://a/k --store s3://b/k /x": "name the store only once",
		"probe fs:/a --store fs:/b":          "name the store only once",
		"mount s3://a/k s3://b/k /x":         "name the store only once",
	} {
		if _, err := runHere(t, nil, strings.Fields(args)...); exitStatus(err) != 2 || !strings.Contains(err.Error(), want) {
			t.Errorf("tierfs %s: got %v, want a usage error with %q", args, err, want)
		}
	}
	if _, err := parseMountArgs([]string{"/x", "/x", "-o", "cache.sise=1GiB"}); err == nil || !strings.Contains(err.Error(), "did you mean cache-size?") {
		t.Errorf("a mistyped mount option: %v", err)
	}
}

// A command has the flags of only those settings that it uses.
func TestFlagWithoutEffect(t *testing.T) {
	_, err := runHere(t, nil, "probe", "fs:"+t.TempDir(), "--store-prefix=p", "--cache-size=1GiB")
	if exitStatus(err) != 2 || !strings.Contains(err.Error(), "--cache-size; that setting has no effect on `tierfs probe`") {
		t.Errorf("got %v", err)
	}
	if help, _ := runHere(t, nil, "help", "probe"); strings.Contains(help, "--layout") {
		t.Errorf("the help shows --layout:\n%s", help)
	}
}

func TestStoreInPlaceOfTheBackingDir(t *testing.T) {
	h, err := parseMountArgs([]string{"s3://bucket/kafka", "/x"})
	if err != nil || h.backingDir != "/x" || !slices.Equal(h.settings, []string{"--store=s3://bucket/kafka"}) {
		t.Errorf("got %+v, %v", h, err)
	}
}
