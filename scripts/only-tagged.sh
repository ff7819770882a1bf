#!/usr/bin/env bash
# only-tagged.sh TAG BINARY ARGUMENT...: runs only those tests of a test binary whose files have a
# build tag. It is meant for `go test -exec`, which starts it in the package's directory. A single
# -run for all packages would also select the untagged tests of the same names in other packages.
set -euo pipefail
tag=$1
shift
names=$(grep -lE "^//go:build( .*)? $tag( |\$)" -- *_test.go |
  xargs -d '\n' sed -nE 's/^func ((Test|Fuzz|Example)\w*).*/\1/p' | paste -sd '|')
exec "$@" "-test.run=^($names)\$"
