package kafkaclient

import (
	"crypto"
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"strings"

	"software.sslmate.com/src/go-pkcs12"

	"github.com/tierfs/tierfs/internal/truststore"
)

type pemBlock struct {
	label string
	der   []byte
}

// pemPattern matches a block with or without line breaks. Continuation lines in a properties file
// remove them, and encoding/pem requires them.
var pemPattern = regexp.MustCompile(`(?s)-----BEGIN ([A-Z0-9 ]+)-----(.*?)-----END [A-Z0-9 ]+-----`)

var errNoBlock = errors.New("lacks a PEM block from -----BEGIN to -----END")

const convertKey = "convert it with `openssl pkcs8 -topk8 -v2 aes-256-cbc`"

// pemBlocks returns the blocks in a text, of which there must be at least one.
func pemBlocks(text string) (blocks []pemBlock, err error) {
	for _, match := range pemPattern.FindAllStringSubmatch(text, -1) {
		if strings.Contains(match[2], "Proc-Type:") {
			return nil, errors.New("has a key with OpenSSL's legacy encryption; " + convertKey)
		}
		der, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(match[2]), ""))
		if err != nil {
			return nil, errors.New("has a PEM block that is not valid base64")
		}
		blocks = append(blocks, pemBlock{match[1], der})
	}
	if len(blocks) == 0 || len(blocks) != strings.Count(text, "-----BEGIN ") {
		return nil, errNoBlock
	}
	return blocks, nil
}

func decodePEM(blocks []pemBlock, pass passwords) (c contents, err error) {
	for _, b := range blocks {
		if strings.HasSuffix(b.label, "CERTIFICATE") {
			c.addCertificate(b.der)
		}
	}
	if len(c.certificates) == 0 {
		return c, nil
	}
	for _, b := range blocks {
		switch b.label {
		case "PRIVATE KEY":
			err = c.addKey(x509.ParsePKCS8PrivateKey(b.der))
		case "RSA PRIVATE KEY":
			err = c.addKey(x509.ParsePKCS1PrivateKey(b.der))
		case "EC PRIVATE KEY":
			err = c.addKey(x509.ParseECPrivateKey(b.der))
		case "ENCRYPTED PRIVATE KEY":
			var key crypto.PrivateKey
			key, err = decryptPKCS8(b.der, c.certificates[0], pass.key)
			c.keys = append(c.keys, key)
		}
		if err != nil {
			return contents{}, err
		}
	}
	return c, nil
}

// decryptPKCS8 decrypts an EncryptedPrivateKeyInfo. The PKCS12 library implements the schemes that
// Kafka's users have (PBES2 with AES, and PBE-SHA1-3DES), but only for keys in a PKCS12 file.
func decryptPKCS8(encrypted []byte, certificate *x509.Certificate, password string) (crypto.PrivateKey, error) {
	key, _, _, err := pkcs12.DecodeChain(truststore.WrapKey(encrypted, certificate, password), password)
	// The library wraps the errors of a key as text.
	if err != nil && strings.Contains(err.Error(), "not supported") {
		return nil, errors.New("has a private key with an unsupported encryption; " + convertKey)
	} else if err != nil {
		return nil, fmt.Errorf("has a private key that cannot be decrypted: %s is wrong or missing", keyKeyPassword)
	}
	return key, nil
}
