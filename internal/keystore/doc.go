// Package keystore keeps the store keys of a prefix in the bucket, encrypted to the operator's age
// recipients. [Ring] implements codec.Keys with them. docs/reference/formats.md specifies the key objects.
//
// The package guarantees:
//   - New objects are encrypted only with a key that has the MAC of one of the operator's
//     identities, and that has been read back from the store. Any other key can only decrypt.
//   - No key is ever deleted, and a key object is replaced only by a later revision of the same key.
//   - A volume that has used a key never falls back to plain uploads. Only [Settings.DecryptOnly]
//     turns encryption off.
//   - No error or log message contains an identity, or the text or output of the identity command.
package keystore
