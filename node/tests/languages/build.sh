#!/usr/bin/env bash
# Builds an example of docs/guide/any-language.md with the page's commands, as target/languages/LANGUAGE/watch. Usage: build.sh go|java
#
# Exit code 3 says that this machine lacks a tool or a package. An example that does not compile is a failure.
language=${1:?usage: $0 go|java}
# shellcheck source=node/tests/harness.sh
source "$(dirname "$0")/../harness.sh" "$0"
root=$here/../../..
page=$root/docs/guide/any-language.md
tools=$target/languages/tools
output=$target/languages/$language

skip() { echo "$1"; exit 3; }

# Prints the code block whose first line is a comment with this file name.
example() { sed -En "\%^(#|//) $1%,/^\`{3}/p" "$page" | sed '$d'; }

# Go takes protoc from Maven too, because no Go module has it.
install_from_maven() {
    cmp --silent "$here/pom.xml" "$tools/pom.xml" && return
    require mvn
    rm -rf "$tools"
    MAVEN_OPTS="${MAVEN_OPTS:-} -XX:TieredStopAtLevel=1" or_skip mvn --quiet --batch-mode --file "$here/pom.xml" \
        org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies -DoutputDirectory="$tools" \
        -Dplatform="linux-$(uname -m | sed s/aarch64/aarch_64/)" -Dmdep.stripVersion -Dmdep.stripClassifier
    for program in "$tools"/*.exe; do install "$program" "${program%.exe}"; done
    cp "$here/pom.xml" "$tools"
}

build_go() {
    require go
    cp "$here"/go.{mod,sum} .
    or_skip go list -deps tool google.golang.org/grpc
    go_build . "$tools/" tool
    example go_stubs.sh | isolated bash -e
    example watch.go >watch.go
    gofmt watch.go | diff watch.go -
    CGO_ENABLED=0 go build "${go_flags[@]}" ./meridian/...
    CGO_ENABLED=0 go vet "${go_flags[@]}" .
    go_build . "$output/watch"
}

build_java() {
    require javac
    example java_stubs.sh | isolated bash -e
    example Watch.java >Watch.java
    javac -J-XX:TieredStopAtLevel=1 -Xlint:all -Werror -cp "$tools/*" -d "$output" Watch.java meridian/config/v1/*.java
    printf '#!/usr/bin/env bash\nexec java -XX:TieredStopAtLevel=1 -Dfile.encoding=UTF-8 -cp %q Watch "$@"\n' "$output:$tools/*" >"$output/watch"
    chmod +x "$output/watch"
}

# The matrix of clients and test_examples.py may ask at the same time.
mkdir -p "$output"
exec 9>"$target/languages/lock"
flock 9
inputs=$(sha256sum "$page" "$here"/{build.sh,go.mod,pom.xml} "$root"/proto/meridian/{admin,config}/*/*.proto)
[ "$inputs" != "$(cat "$output/inputs" 2>/dev/null)" ] || exit 0
install_from_maven
cd "$work"
ln --symbolic "$root/proto" .
PATH=$tools:$PATH
case $language in
    go) build_go ;;
    java) build_java ;;
    *) fail "unknown language $language" ;;
esac
echo "$inputs" >"$output/inputs"
