#!/usr/bin/env bash
# azurite.sh DIR: installs azurite, an emulator of Azure Blob Storage, into DIR/node_modules. It runs
# azurite only to check that the program starts.
set -euo pipefail
version=3.38.0
dir=$1

rm -rf "$dir"
mkdir -p "$dir"
dir=$(cd "$dir" && pwd)
for try in 1 2 3; do # retry the download if the registry is briefly slow
  npm install --prefix "$dir" --no-save --ignore-scripts --omit=dev --omit=optional --no-audit --no-fund --loglevel=error "azurite@$version" && break
  [ "$try" -lt 3 ] || { echo "npm could not fetch azurite" >&2; exit 1; }
done
node "$dir/node_modules/azurite/dist/src/blob/main.js" --help >/dev/null || { echo "azurite does not start with node $(node --version)" >&2; exit 1; }
