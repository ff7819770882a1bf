package keystore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"filippo.io/age"

	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/human"
)

// Settings are the settings of the table [encryption].
type Settings struct {
	IdentityFile    string
	IdentityCommand string
	Recipients      []string // further recipients of the first key
	DecryptOnly     bool
}

// HasIdentity reports whether the settings name an identity.
func (s Settings) HasIdentity() bool { return s.IdentityFile != "" || s.IdentityCommand != "" }

const (
	identityTimeout = 30 * time.Second
	maxIdentitySize = 64 << 10
)

// identities are the operator's identities, by recipient.
type identities map[string]*age.X25519Identity

func (ids identities) has(recipient string) bool { return ids[recipient] != nil }

func (ids identities) recipients() []string {
	var list []string
	for recipient := range ids {
		list = append(list, recipient)
	}
	slices.Sort(list)
	return list
}

// readIdentities returns the identities that the settings name. An error wraps codec.ErrKey.
func readIdentities(ctx context.Context, s Settings) (ids identities, err error) {
	ctx, cancel := context.WithTimeoutCause(ctx, identityTimeout, fmt.Errorf("timed out after %s", identityTimeout))
	defer cancel()
	var text []byte
	origin := "encryption.identity_command"
	if s.IdentityFile != "" {
		origin = "encryption.identity_file " + s.IdentityFile
		text, err = readIdentityFile(ctx, s.IdentityFile)
	} else {
		text, err = runIdentityCommand(ctx, s.IdentityCommand)
	}
	if err == nil {
		ids, err = parseIdentities(text)
	} else if ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %s: %v", codec.ErrKey, origin, err)
	}
	return ids, nil
}

func readIdentityFile(ctx context.Context, path string) ([]byte, error) {
	f, err := os.OpenFile(path, os.O_RDONLY|syscall.O_NONBLOCK, 0) // a pipe may have no writer
	if pathErr, ok := errors.AsType[*os.PathError](err); ok {
		return nil, pathErr.Err
	} else if err != nil {
		return nil, err
	}
	defer f.Close()
	defer context.AfterFunc(ctx, func() { _ = f.SetReadDeadline(time.Now()) })()
	return io.ReadAll(io.LimitReader(f, maxIdentitySize+1))
}

// runIdentityCommand returns the command's output. It discards stderr, which may contain secrets.
func runIdentityCommand(ctx context.Context, command string) ([]byte, error) {
	// The command may contain a token, and every user can read the arguments of a process.
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", `eval "$IDENTITY_COMMAND"`)
	cmd.Env = append(os.Environ(), "IDENTITY_COMMAND="+command)
	var out limitedBuffer
	cmd.Stdout = &out
	cmd.WaitDelay = time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	// ErrWaitDelay means that the command succeeded, and that an agent which it started has stdout.
	if err := cmd.Run(); err != nil && !errors.Is(err, exec.ErrWaitDelay) && len(out.b) <= maxIdentitySize {
		return nil, fmt.Errorf("%w; run the command by hand to see its messages", err)
	}
	return out.b, nil
}

// limitedBuffer fails once it has more than maxIdentitySize bytes.
type limitedBuffer struct{ b []byte }

func (l *limitedBuffer) Write(p []byte) (int, error) {
	if len(l.b) > maxIdentitySize {
		return 0, io.ErrShortBuffer
	}
	l.b = append(l.b, p...)
	return len(p), nil
}

// parseIdentities parses an age identity file. Its errors never quote the input.
func parseIdentities(file []byte) (identities, error) {
	const remedy = "`tierfs keys new` and age-keygen write the expected format"
	if len(file) > maxIdentitySize {
		return nil, errors.New("too large for an identity; " + remedy)
	}
	ids := identities{}
	for i, line := range strings.Split(human.Decode(file), "\n") {
		if line = strings.TrimSpace(line); line == "" || line[0] == '#' {
			continue
		}
		if codec.IsRecipient(line) {
			return nil, fmt.Errorf("line %d is a public key (age1…), but an identity is the secret key; %s", i+1, remedy)
		}
		id, err := age.ParseX25519Identity(line)
		if err != nil {
			return nil, fmt.Errorf("line %d is not an age X25519 identity; %s", i+1, remedy)
		}
		ids[id.Recipient().String()] = id
	}
	if len(ids) == 0 {
		return nil, errors.New("no identity found; " + remedy)
	}
	return ids, nil
}

// NewIdentityFile durably writes a new identity to a file that only its owner can read, and returns
// the recipient. It fails with fs.ErrExist if the file exists.
func NewIdentityFile(path string) (recipient string, err error) {
	id, err := codec.NewIdentity()
	if err != nil {
		return "", err
	}
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return "", err
	}
	_, err = fmt.Fprintf(f, "# created: %s\n# public key: %s\n%s\n", time.Now().UTC().Format(time.RFC3339), id.Recipient(), id)
	if err = errors.Join(err, f.Sync(), f.Close(), syncDir(filepath.Dir(path))); err != nil {
		return "", errors.Join(err, os.Remove(path))
	}
	return id.Recipient().String(), nil
}

func syncDir(path string) error {
	dir, err := os.Open(path)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
