# The settings and the lists of packages that the test scripts share.
# shellcheck shell=bash disable=SC2034 # those scripts use the variables

export GOFLAGS="${GOFLAGS-} -vet=off" # `make lint` runs vet
export RAPID_SEED=$((${TIERFS_TEST_SEED:-0} + 1))
only_tagged="'$PWD/scripts/only-tagged.sh'"

# These packages start brokers. Each limits its own JVMs, so they run one after another.
brokers='/integration/'
# These packages need a real disk. The others run on a tmpfs, which needs half the CPU time.
on_disk='/(cmd/tierfs|fs|internal/linux|objstore/(azure|gcs|s3)(/.*)?)$'
in_lint='/internal/tools/imports$'

# test_files TAGS prints a line with the package and the path of each file that has tests.
test_files() {
  local files paths
  # shellcheck disable=SC2016 # a Go template
  files=$(go list -tags "$1" -f '{{range $f := .TestGoFiles}}{{$.ImportPath}} {{$.Dir}}/{{$f}}
{{end}}{{range $f := .XTestGoFiles}}{{$.ImportPath}} {{$.Dir}}/{{$f}}
{{end}}' ./... | sort)

  mapfile -t paths < <(cut -d ' ' -f 2- <<<"$files")
  grep -lP '^func (Test(?!Main\()|Fuzz|Example)' "${paths[@]}" | grep -Ff - <(echo "$files")
}

# tagged TAG prints those lines for the files that a tag adds to those of `make test`.
tagged() {
  local without with
  without=$(test_files system)
  with=$(test_files "system,$1")
  comm -13 <(echo "$without") <(echo "$with") | grep .
}

packages_of() { cut -d ' ' -f 1 | uniq | grep -vE "$in_lint"; }
