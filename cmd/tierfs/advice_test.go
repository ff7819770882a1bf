package main

import (
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// mentions has, by file, the commands that a message only names, as in "run `tierfs mount` again". They
// need no arguments. "*" stands for all commands of a file.
var mentions = map[string][]string{
	"internal/admin/client.go":                            {"mount"},
	"cmd/tierfs/ctl/cat_schemas.go":                       {"cat --include-removed"},
	"cmd/tierfs/cmd_keys.go":                              {"keys add", "keys new", "keys remove"},
	"cmd/tierfs/report/encryption.go":                     {"keys add", "keys rotate"},
	"cmd/tierfs/cmd_take_ownership.go":                    {"rehydrate --off"},
	"cmd/tierfs/report/history.go":                        {"attach", "cat"},
	"metrics/health/backup_excluded.go":                   {"rehydrate --off"},
	"internal/config/encryption.go":                       {"keys new"},
	"internal/config/help.go":                             {"*"},
	"fs/bucketfs/partition.go":                            {"cat"},
	"internal/catalog/transactions.go":                    {"attach --rename"},
	"internal/broker/kafkaclient/verify.go":               {"serve"},
	"internal/recovery/attach/attachplan/authenticate.go": {"attach"},
	"internal/recovery/attach/groups_apply.go":            {"attach", "restore"},
	"internal/recovery/attach/attachplan/file.go":         {"attach --generate"},
	"internal/backing/guard.go":                           {"mount"},
	"internal/backing/packed.go":                          {"mount"},
	"internal/backing/registry.go":                        {"check --repair"},
	"internal/backing/restore.go":                         {"restore"},
	"internal/daemon/mountstatus/publisher.go":            {"status --from"},
	"internal/daemon/volumeops/check_offline.go":          {"mount"},
	"internal/daemon/backingdir.go":                       {"mount"},
	"internal/daemon/recoverytest.go":                     {"restore"},
	"internal/daemon/shutdown.go":                         {"mount"},
	"internal/daemon/process/kept.go":                     {"mount"},
	"metrics/health/broker.go":                            {"restore --as"},
	"metrics/health/cluster.go":                           {"seed"},
	"metrics/health/reasons.go":                           {"check --repair", "rehydrate --off"},
	"metrics/health/damage.go":                            {"check --repair MOUNTPOINT"}, // a mount has its store
	"internal/recovery/check/damage.go":                   {"check --repair"},
	"metrics/health/store.go":                             {"probe"},
	"internal/recovery/attach/attachdir/listen.go":        {"attach"},
	"internal/recovery/check/drill/drill.go":              {"gc --cluster"},
	"internal/recovery/realign/lease.go":                  {"realign --yes"},
	"internal/keystore/identity.go":                       {"keys new"},
	"internal/volume/ownership/heartbeat_store.go":        {"gc"},
	"internal/volume/sweep/shared.go":                     {"gc"},
}

// Each command that a message of the product suggests is valid, and has the arguments that it requires.
func TestAdvisedCommandsParse(t *testing.T) {
	// A command is between backticks, or it ends a text and has a flag. A help text names it in quotes.
	command := regexp.MustCompile("`tierfs ([^`]+)`|(?:^|: )tierfs ([a-z-]+ --[^\n]*)|\"tierfs ([^\"]+)\"")
	root, _ := (&program{}).commands()
	checked := map[string]error{}
	for file, texts := range productTexts(t) {
		for _, text := range texts {
			for _, m := range command.FindAllStringSubmatch(text, -1) {
				line := m[1] + m[2] + m[3]
				if strings.HasPrefix(line, computed) {
					continue
				}
				err := checkNames(root, line)
				named := m[3] != "" || slices.Contains(mentions[file], line) || slices.Contains(mentions[file], "*")
				if err == nil && !named {
					if _, done := checked[line]; !done {
						checked[line] = checkAdvice(line)
					}
					err = checked[line]
				}
				if err != nil {
					t.Errorf("%s: `tierfs %s`: %v; complete the command, or add it to mentions", file, line, err)
				}
			}
		}
	}
	if len(checked) < 50 {
		t.Errorf("only %d different commands were found", len(checked))
	}
}

func TestWrongAdviceIsFound(t *testing.T) {
	for _, line := range []string{
		"topic", "topics", "topics --from STORE --histroy", "cat --from STORE", "attach --from STORE", "rehydrate --off", "keys list",
	} {
		if checkAdvice(line) == nil {
			t.Errorf("`tierfs %s` passes", line)
		}
	}
}

// checkNames fails unless a command and its flags exist.
func checkNames(root *cobra.Command, line string) error {
	cmd, args, err := root.Find(strings.Fields(strings.TrimPrefix(line, "help ")))
	if err != nil || cmd == root {
		return errors.New("no such command")
	}
	for _, arg := range args {
		if name, isFlag := strings.CutPrefix(arg, "--"); isFlag && cmd.Flags().Lookup(name) == nil {
			return fmt.Errorf("no flag %s", arg)
		}
	}
	return nil
}

// checkAdvice parses a suggested command with examples for its placeholders, and does not run it.
func checkAdvice(line string) error {
	const recipient = "age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p"
	line = regexp.MustCompile(`(--from|--store) \S+`).ReplaceAllString(line, "--from fs:/store")
	line = regexp.MustCompile(`^(keys add|keys remove) \S+`).ReplaceAllString(line, "$1 "+recipient)
	line = regexp.MustCompile(`--discard-plan \S+`).ReplaceAllString(line, "--discard-plan 0123456789abcdef")
	return parseCommandLineWith(line, checkRequired)
}

// checkRequired fails if a command lacks a flag or an argument that the parser does not ask for.
func checkRequired(cmd *cobra.Command, args []string) error {
	f := cmd.Flags()
	if cmd.Name() == "attach" {
		return checkAttachUsage(f, args)
	}
	readsSettings := f.Lookup("from") != nil
	storeIsOptional := slices.Contains([]string{"status", "check", "config", "doctor", "estimate", "mount"}, cmd.Name())
	needsStore := f.Changed("repair") || (readsSettings && !storeIsOptional)
	needsPath := cmd.Name() == "mount" || f.Changed("repair") || f.Changed("off") || f.Changed("older")
	switch {
	case needsStore && !f.Changed("from"):
		return errors.New("--from STORE is missing")
	case strings.Contains(cmd.Use, "--bootstrap-server") && !f.Changed("bootstrap-server"):
		return errors.New("--bootstrap-server is missing")
	case needsPath && len(args) == 0:
		return errors.New("the directory is missing")
	case cmd.Name() == "seed" && f.NFlag() == 0 && len(args) < 2:
		return errors.New("the partitions are missing")
	}
	return nil
}

func checkAttachUsage(parsed *pflag.FlagSet, args []string) error {
	var r attachRequest
	r.Mountpoints = args
	own := pflag.NewFlagSet("attach", pflag.ContinueOnError)
	r.addFlags(own)
	parsed.Visit(func(f *pflag.Flag) { _ = own.Set(f.Name, f.Value.String()) }) // it lacks the flags of settings
	if r.planFile == "" && !parsed.Changed("from") {
		return errors.New("--from STORE is missing")
	}
	return r.checkUsage(parsed)
}

// productTexts returns the string expressions of the product's source files, by path.
func productTexts(t *testing.T) map[string][]string {
	const top = "../../"
	texts := map[string][]string{}
	must(t, filepath.WalkDir(top, func(path string, d fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case d.IsDir() && slices.Contains([]string{".git", "build", "integration", "packaging", "testdata", "testutil", "tools"}, d.Name()):
			return fs.SkipDir
		case !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go"):
			return nil
		}
		file, err := parser.ParseFile(token.NewFileSet(), path, nil, parser.SkipObjectResolution)
		if err != nil {
			return err
		}
		path = strings.TrimPrefix(path, top)
		ast.Inspect(file, func(n ast.Node) bool {
			text := textOf(n, func(inner string) { texts[path] = append(texts[path], inner) })
			if text != computed {
				texts[path] = append(texts[path], text)
			}
			return text == computed
		})
		return nil
	}))
	return texts
}

// computed stands for a part of a text that is known only at run time.
const computed = "VALUE"

var formatVerb = regexp.MustCompile(`%(\[\d\])?[-+#.\d]*[a-z]`)

// textOf evaluates literals, concatenations, formats, and the helpers that build commands. It passes the
// texts within any other operand to found.
func textOf(n ast.Node, found func(string)) string {
	operand := func(e ast.Expr) string {
		text := textOf(e, found)
		if text == computed {
			ast.Inspect(e, func(n ast.Node) bool {
				inner := textOf(n, found)
				found(inner)
				return inner == computed
			})
		}
		return text
	}
	switch n := n.(type) {
	case *ast.BasicLit:
		if text, err := strconv.Unquote(n.Value); err == nil {
			return text
		}
	case *ast.BinaryExpr:
		if n.Op == token.ADD {
			return operand(n.X) + operand(n.Y)
		}
	case *ast.CallExpr:
		return textOfCall(n, operand)
	}
	return computed
}

func textOfCall(call *ast.CallExpr, operand func(ast.Expr) string) string {
	method, ok := call.Fun.(*ast.SelectorExpr)
	if !ok {
		return computed
	}
	args := call.Args
	switch name := method.Sel.Name; {
	case name == "From": // of human.Advice, like Brokers
		return "--from STORE"
	case name == "Brokers":
		return "--bootstrap-server HOST:PORT"
	case name == "command" && len(args) == 1: // of a health rule
		return "`tierfs " + operand(args[0]) + " MOUNTPOINT`"
	case (name == "Fprintf" || name == "row") && len(args) > 1:
		args = args[1:]
	case name != "Sprintf" && name != "Errorf":
		return computed
	}
	var values []string
	for _, arg := range args {
		values = append(values, operand(arg))
	}
	next := 0
	return formatVerb.ReplaceAllStringFunc(values[0], func(verb string) string {
		next++
		if strings.Contains(verb, "[") {
			next = int(verb[2] - '0')
		}
		if next >= len(values) {
			return computed
		}
		return values[next]
	})
}
