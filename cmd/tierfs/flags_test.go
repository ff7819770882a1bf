package main

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tierfs/tierfs/internal/admin"
	"github.com/tierfs/tierfs/internal/catalog/catalogtest"
)

// eachFlag calls f for every flag that takes a value, including the hidden ones.
func eachFlag(cmd *cobra.Command, f func(*cobra.Command, *pflag.Flag)) {
	cmd.Flags().VisitAll(func(flag *pflag.Flag) {
		if flag.NoOptDefVal == "" {
			f(cmd, flag)
		}
	})
	for _, c := range cmd.Commands() {
		eachFlag(c, f)
	}
}

// storeWithTopics returns the flags of a store whose volume a has the topics orders and users.
func storeWithTopics(t *testing.T) []string {
	b := catalogtest.New(t)
	r := b.Replica("a", 1, 0)
	r.Log("orders-0").Upload(0, 5, 10)
	r.Log("users-0").Upload(0, 5)
	r.PutManifests()
	return directoryStore(t, b)
}

func TestPlaceholders(t *testing.T) {
	valid := regexp.MustCompile(`^--[a-z0-9-]+ [A-Z][A-Z:=]*$`)
	root, _ := new(program).commands()
	eachFlag(root, func(cmd *cobra.Command, f *pflag.Flag) {
		if term, text := describeFlag(f); !valid.MatchString(term) || strings.Contains(text, "`") {
			t.Errorf("the help of %s shows %q: %s", cmd.CommandPath(), term, text)
		}
	})
}

// completion is what a shell is told to offer.
type completion struct {
	values []string
	files  bool
}

// complete requests the completion of the last argument, as a shell does.
func complete(t *testing.T, args ...string) completion {
	t.Helper()
	var stdout, stderr strings.Builder
	p := program{stdout: &stdout, stderr: &stderr, runDir: admin.RunDir}
	must(t, p.run(t.Context(), append([]string{cobra.ShellCompNoDescRequestCmd}, args...)))
	lines := strings.Fields(stdout.String())
	directive, err := strconv.Atoi(strings.TrimPrefix(lines[len(lines)-1], ":"))
	must(t, err)
	return completion{lines[:len(lines)-1], cobra.ShellCompDirective(directive)&cobra.ShellCompDirectiveNoFileComp == 0}
}

// Exactly the flags that take a path are completed with file names.
func TestCompletionOfAllFlags(t *testing.T) {
	paths := strings.Fields(`config command-config plan reassignment bundle dir mount-source mount-mountpoint mount-state-dir
		store-ca-file store-fs-path store-gcs-credentials-file cache-path kafka-command-config encryption-identity-file log-file
		schema-registry-ca-file state-dir tls-cert tls-key users keep-local keep-object`)
	root, _ := (&program{args: []string{cobra.ShellCompRequestCmd}}).commands()
	eachFlag(root, func(cmd *cobra.Command, f *pflag.Flag) {
		completeFlag, ok := cmd.GetFlagCompletionFunc(f.Name)
		if !ok {
			t.Fatalf("%s --%s has no completion", cmd.CommandPath(), f.Name)
		}
		cmd.SetContext(t.Context())
		_, directive := completeFlag(cmd, nil, "")
		if files := directive&cobra.ShellCompDirectiveNoFileComp == 0; files != slices.Contains(paths, f.Name) {
			t.Errorf("%s --%s offers file names: %t", cmd.CommandPath(), f.Name, files)
		}
	})
}

func TestCompletedValues(t *testing.T) {
	from := strings.Join(storeWithTopics(t), " ")
	for args, want := range map[string]string{
		"cat --format":                              "json raw",
		"cat --partition 0 --isolation":             "read_committed read_uncommitted",
		"restore --gaps":                            "cut keep",
		"mount --layout":                            "auto generic iggy kafka",
		"estimate --compression":                    "auto off zstd",
		"config --log-level":                        "debug error info warn",
		"gc --from":                                 "az:// fs: gs:// s3://",
		"topics " + from + " --topic":               "orders users",
		"attach " + from + " --topic users --topic": "orders users",
		"attach " + from + " --cluster":             catalogtest.Cluster,
		"restore " + from + " --volume":             "a",
		"topics --topic":                            "",
		"evict --topic":                             "",
		"cat --since":                               "",
	} {
		if got := complete(t, append(strings.Fields(args), "")...); strings.Join(got.values, " ") != want || got.files {
			t.Errorf("tierfs %s: got %+v, want %q", args, got, want)
		}
	}
}

// Every command that takes a store accepts it in both flags.
func TestStoreAndFrom(t *testing.T) {
	root, _ := new(program).commands()
	eachFlag(root, func(cmd *cobra.Command, f *pflag.Flag) {
		if (f.Name == "store" && cmd.Flags().Lookup("from") == nil) || (f.Name == "from" && cmd.Flags().Lookup("store") == nil) {
			t.Errorf("%s has only --%s", cmd.CommandPath(), f.Name)
		}
	})
	store := storeWithTopics(t)
	for _, flag := range []string{"--store", "--from"} {
		store[0] = flag
		for _, command := range []string{"restore", "topics", "gc", "cat orders", "probe", "config"} {
			if _, err := runHere(t, nil, append(strings.Fields(command), store...)...); err != nil {
				t.Errorf("tierfs %s %s: %v", command, flag, err)
			}
		}
	}
	for args, want := range map[string]string{
		"topics --from fs:/a --store fs:/b": "name the store only once",
		"check --from fs:/a --store fs:/b":  "name the store only once",
	} {
		if _, err := runHere(t, nil, strings.Fields(args)...); exitStatus(err) != 2 || !strings.Contains(err.Error(), want) {
			t.Errorf("tierfs %s: got %v, want a usage error with %q", args, err, want)
		}
	}
}
