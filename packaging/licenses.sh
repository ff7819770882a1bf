#!/usr/bin/env bash
# licenses.sh: prints the licenses and notices of Go and of the modules that are linked into tierfs for GOARCH.
# It fails if one of them has no license.
set -euo pipefail
shopt -s nullglob
export CGO_ENABLED=0 LC_ALL=C
cd "$(dirname "$0")/.."

# section TITLE ROOT DIR...: prints the files in each DIR and in its parents up to ROOT. Code that a module has
# copied from another project often has its own license.
section() {
  local title=$1 root=$2 dir file licensed=no
  local -A seen=()
  printf '\n======== %s\n' "$title"
  for dir in "${@:2}"; do
    while [[ $dir/ == "$root"/* && -z ${seen[$dir]-} ]]; do
      seen[$dir]=yes
      for file in "$dir"/{[Ll][Ii][Cc][Ee][Nn][CcSs][Ee],COPYING,NOTICE,PATENTS}*; do
        [[ -s $file && -f $file && $file != *.go ]] || continue
        [[ $dir != "$root" || ${file##*/} == [NP]* ]] || licensed=yes
        printf '\n-------- %s\n\n' "${file#"$root"/}"
        cat "$file"
      done
      dir=${dir%/*}
    done
  done
  if [ "$licensed" = no ]; then
    echo "licenses.sh: $title has no license file in $root, so it cannot be distributed" >&2
    exit 1
  fi
}

packages=$(go list -deps -f '{{with .Module}}{{if not .Main}}{{.Path}}@{{.Version}}|{{.Dir}}|{{$.Dir}}{{end}}{{end}}' ./cmd/tierfs)
cat <<'END'
tierfs contains Go's runtime and standard library, and the following Go modules without changes.
The source of Go is at https://go.dev/dl/, and `go mod download PATH@VERSION` gets that of a module.
END
section "$(go env GOVERSION)" "$(go env GOROOT)"
cut -d '|' -f 1,2 <<<"$packages" | sort -u | while IFS='|' read -r module root; do
  mapfile -t dirs < <(awk -F '|' -v module="$module" '$1 == module { print $3 }' <<<"$packages" | sort)
  section "$module" "$root" "${dirs[@]}"
done
