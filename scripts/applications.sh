#!/usr/bin/env bash
# applications.sh DIR spark|mirror-maker: downloads the unmodified jars of an application into DIR.
# integration/readbucket/testdata/pom.xml has the versions.
set -euo pipefail
dir=$(realpath -m "$1")
application=$2
pom=$(dirname "$0")/../integration/readbucket/testdata/pom.xml

rm -rf "$dir"
mvn -q -B -Dstyle.color=never -f "$pom" -P "$application" dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$dir"
compgen -G "$dir/kafka-clients-*.jar" >/dev/null || { echo "kafka-clients is not among the jars in $dir" >&2; exit 1; }
