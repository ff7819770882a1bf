package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tierfs/tierfs/cmd/tierfs/report"
	"github.com/tierfs/tierfs/internal/bucket"
	"github.com/tierfs/tierfs/internal/bucket/codec"
	"github.com/tierfs/tierfs/internal/daemon/storeconn"
	"github.com/tierfs/tierfs/internal/human"
	"github.com/tierfs/tierfs/internal/keystore"
)

func keysCommand(p *program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "keys",
		Short: "Manage the encryption keys of a store",
		Long: `Objects are encrypted with a store key. The store keys are in the bucket, encrypted to your age
identities, so you can change who has access without rewriting any data. The first mount with
encryption.identity_file creates the first store key.

If all identities are lost, the data is lost. See docs/reference/encryption.md.`,
		Example: `  # Create an identity for encryption.identity_file
  tierfs keys new /etc/tierfs/identity.key

  # Show the store keys and the recipients that can decrypt them
  tierfs keys list --from s3://my-bucket/kafka`,
		Args: rejectUnknownCommand,
		RunE: func(*cobra.Command, []string) error {
			return human.Usage(errors.New("no command given; use `tierfs keys` with new, list, add, remove, rotate or rescue"))
		},
	}
	cmd.AddCommand(keysNewCommand(p), keysListCommand(p), keysAddCommand(p),
		keysRemoveCommand(p), keysRotateCommand(p), keysRescueCommand(p))
	return cmd
}

func keysNewCommand(p *program) *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{
		Use:   "new FILE",
		Short: "Write a new identity to a file, and print its recipient",
		Long: `Generate an age identity, write it to FILE with the mode 0600, and print its recipient, which is the
public key. The command never overwrites a file, and does not use the store.`,
		Example: `  # Create the identity of the brokers
  tierfs keys new /etc/tierfs/identity.key`,
		Args: between(1, 1),
		RunE: func(_ *cobra.Command, args []string) error {
			recipient, err := keystore.NewIdentityFile(args[0])
			switch {
			case errors.Is(err, fs.ErrExist):
				return fmt.Errorf("%s exists, and may be the only way to read a store; choose another name", args[0])
			case err != nil:
				return err
			case asJSON:
				return report.JSON(p.stdout, map[string]string{"file": args[0], "recipient": recipient})
			}
			fmt.Fprintf(p.stderr, "wrote %s; keep a copy on another machine, because encrypted data is lost without it\n", args[0])
			_, err = fmt.Fprintln(p.stdout, recipient)
			return err
		},
	}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func keysListCommand(p *program) *cobra.Command {
	return p.onKeys(&cobra.Command{
		Use:   "list",
		Short: "List the store keys and their recipients",
		Long: `List the store keys, oldest first. New objects are encrypted with the active key. The other keys
only decrypt. A recipient that is marked as a writer has an identity with which a mount can encrypt.

The exit status is 1 if the store has no key, or if the identity cannot open one of them.`,
		Example: `  # List the keys with an identity that is not in the settings
  tierfs keys list --from s3://my-bucket/kafka --encryption-identity-file recovery.key`,
		Args: between(0, 0),
	}, nil)
}

func keysAddCommand(p *program) *cobra.Command {
	return p.onKeys(&cobra.Command{
		Use:   "add RECIPIENT...",
		Short: "Give additional identities access to the store keys",
		Long: `Rewrite the store keys so that each RECIPIENT, an age public key, can open them. No data is
rewritten. A recipient can read and restore. A mount can also encrypt with it only if its private
key is in this command's identity file.`,
		Example: `  # Add a recovery key
  tierfs keys add --from s3://my-bucket/kafka "$(age-keygen -y recovery.key)"`,
		Args: recipientArgs,
	}, func(ctx context.Context, ring *keystore.Ring, args []string) (string, error) {
		n, err := ring.Add(ctx, args...)
		return "rewrote " + human.Quantity(int64(n), "key"), err
	})
}

func keysRemoveCommand(p *program) *cobra.Command {
	return p.onKeys(&cobra.Command{
		Use:   "remove RECIPIENT...",
		Short: "Revoke the access of identities to the store keys",
		Long: `Rewrite the store keys without the named recipients. The identity that the command uses cannot
be removed. A mount that has only a removed identity stops uploading.

The holder of a removed identity may have copied the store keys. Run "tierfs keys rotate"
afterwards to protect new data.`,
		Example: `  # Remove a leaked identity, and protect new data
  tierfs keys remove --from s3://my-bucket/kafka "$(age-keygen -y old.key)"
  tierfs keys rotate --from s3://my-bucket/kafka`,
		Args: recipientArgs,
	}, func(ctx context.Context, ring *keystore.Ring, args []string) (string, error) {
		n, err := ring.Remove(ctx, args...)
		return "rewrote " + human.Quantity(int64(n), "key") + "; run `tierfs keys rotate --from STORE` to protect new data", err
	})
}

func keysRotateCommand(p *program) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "rotate",
		Short: "Create a new store key for new objects",
		Long: `Create a store key with the recipients of the active one. Each mount switches to it within five
minutes, or at "tierfs reload". Existing objects keep their keys, and remain readable.`,
		Example: `  # Switch to a new store key now
  tierfs keys rotate --from s3://my-bucket/kafka
  tierfs reload`,
		Args: between(0, 0),
	}
	return p.onKeys(cmd, func(ctx context.Context, ring *keystore.Ring, _ []string) (string, error) {
		if cmd.Flags().Changed("encryption-recipients") && ring.Status().Key != "" {
			return "", human.Usage(errors.New("--encryption-recipients does not apply, because the new key gets the recipients of the active one; " +
				"omit the flag, and use `tierfs keys add` or `tierfs keys remove`"))
		}
		return "created a key; each mount uses it within five minutes, or after `tierfs reload`", ring.Rotate(ctx)
	})
}

func recipientArgs(cmd *cobra.Command, args []string) error {
	return between(1, max(1, len(args)))(cmd, args)
}

// keysEdit changes the keys of a store, and returns a line that says what it did.
type keysEdit func(ctx context.Context, ring *keystore.Ring, args []string) (string, error)

// onKeys completes a command that applies edit, unless that is nil, and then lists the keys.
func (p *program) onKeys(cmd *cobra.Command, edit keysEdit) *cobra.Command {
	var asJSON bool
	flags := addSettingFlagsOf(cmd, "keys "+cmd.Name())
	showFromFlag(cmd, "the store")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if i := slices.IndexFunc(args, func(r string) bool { return !codec.IsRecipient(r) }); i >= 0 { // it may be a secret key
			return human.Usage(fmt.Errorf("argument %d is not an age X25519 recipient; give a public key (age1…), as `tierfs keys new` prints it", i+1))
		}
		c, err := flags.load(p)
		if err != nil {
			return err
		}
		return interruptible(cmd.Context(), func(ctx context.Context) error {
			return storeconn.With(ctx, c, storeconn.NoVolume, func(s *bucket.Bucket, location string) (err error) {
				ring := s.Keys().(*keystore.Ring)
				done := ""
				if edit != nil {
					done, err = edit(ctx, ring, args)
				}
				if err == nil {
					err = p.listKeys(ctx, ring, done, asJSON)
				}
				if err != nil {
					return fmt.Errorf("%s: %w", location, err)
				}
				if warning := ring.Status().Warning; warning != "" {
					p.warn(warning)
				}
				return nil
			})
		})
	}
	return cmd
}

func (p *program) listKeys(ctx context.Context, ring *keystore.Ring, done string, asJSON bool) error {
	keys, err := ring.List(ctx)
	switch {
	case err != nil:
		return err
	case len(keys) == 0:
		return errors.New("the store has no encryption keys; the first mount with an identity creates one")
	case asJSON:
		err = report.JSON(p.stdout, map[string]any{"keys": keys})
	default:
		err = report.Keys(p.stdout, keys, p.advice.Complete(done))
	}
	if note := keystore.RecoveryNote(keys); note != "" {
		fmt.Fprintln(p.stderr, "note: "+p.advice.Complete(note))
	}
	if i := slices.IndexFunc(keys, func(k keystore.Info) bool { return k.Error != "" }); i >= 0 && err == nil {
		return fmt.Errorf("%w: cannot open the store key %s: %s", codec.ErrKey, keys[i].Name, keys[i].Error)
	}
	return err
}
